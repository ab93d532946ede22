// Builds elements. Strings become text nodes: nothing that a node reports is parsed as HTML.
const byId = (id) => document.getElementById(id);

function element(tag, className, ...children) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...children.filter((child) => child !== null && child !== undefined));
  return made;
}

function shape(tag, attributes, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}

// Sets custom properties. The policy of the page forbids the attribute `style`.
function styled(target, properties) {
  for (const [name, value] of Object.entries(properties)) target.style.setProperty(name, value);
  return target;
}

// Replaces only the children that differ, so that a selection of text and the place of a screen reader last.
function fill(parent, children) {
  children.forEach((child, at) => {
    const old = parent.childNodes[at];
    if (!old) parent.append(child);
    else if (old.isEqualNode(child)) return;
    else if (old.hasChildNodes() && old.cloneNode().isEqualNode(child.cloneNode())) fill(old, [...child.childNodes]);
    else old.replaceWith(child);
  });
  while (parent.childNodes.length > children.length) parent.lastChild.remove();
}

function setText(target, text) {
  if (target.textContent !== text) target.textContent = text;
}

// The class that draws a role. A role of a later release is drawn like a follower.
function roleClass(role) {
  if (role === "pre-candidate") return "candidate";
  return ["leader", "candidate", "down", "unknown"].includes(role) ? role : "follower";
}
