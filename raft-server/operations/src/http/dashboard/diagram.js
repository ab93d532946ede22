// The last events as a sequence diagram: time runs downwards, and each member has a lifeline that shows its role.
// An arrow is a message that its sender or its receiver has reported.
const laneWidthMax = 104;
const laneWidthMin = 17;
// Narrower lanes have short labels.
const laneWidthLong = 72;
// A rule separates events that are further apart.
const pauseMicroseconds = 5e6;
const arrowLabels = new Map([
  ["vote", "vote"], ["append", "append"], ["snapshot", "snapshot"], ["transfer", "campaign"],
  ["refused", "refused"], ["recovery", "response"],
]);

// The diagram shows its newest events until the reader scrolls away from them.
let followsEnd = true;
let drawnSize = "";
const sizeOf = (diagram) => `${diagram.clientWidth} ${diagram.scrollHeight}`;
byId("diagram").addEventListener("scroll", ({ target: diagram }) => {
  // A change of the window scrolls too.
  if (sizeOf(diagram) === drawnSize) followsEnd = diagram.scrollHeight - diagram.scrollTop - diagram.clientHeight < 8;
});

function showDiagram({ members, events }) {
  const diagram = byId("diagram");
  const nodes = members.map((member) => member.node);
  const room = Math.min(diagram.clientWidth - 250, diagram.clientWidth * 0.46);
  const lane = Math.floor(Math.min(laneWidthMax, Math.max(laneWidthMin, room / nodes.length)));
  styled(diagram, { "--lanes": nodes.length, "--lane": `${lane}px` });
  diagram.classList.toggle("tight", lane < laneWidthLong);
  const heads = nodes.map((node) => element("div", "", element("span", "long", "Node "), `${node}`));
  fill(byId("diagram-head"), [element("span"), element("div", "lanes", ...heads)]);

  let roles = members.map((member) => firstRole(member, events));
  const rows = events.map((event, at) => {
    const before = roles;
    roles = before.map((role, column) => (nodes[column] === event.node ? event.role : role));
    const row = eventRow(event, nodes, before, roles);
    row.classList.toggle("after-pause", event.unix_microseconds - events[at - 1]?.unix_microseconds > pauseMicroseconds);
    return row;
  });
  fill(byId("events"), [...rows, presentRow(members, roles)]);
  if (followsEnd) diagram.scrollTop = diagram.scrollHeight;
  drawnSize = sizeOf(diagram);
}

// The role before the first event of a member is known only if that event cannot have changed it.
function firstRole({ node }, events) {
  const first = events.find((event) => event.node === node);
  const keepsRole = ["snapshot", "compaction", "membership", "refused", "log"].includes(first?.kind);
  return keepsRole ? first.role : "unknown";
}

function eventRow(event, nodes, before, after) {
  const column = nodes.indexOf(event.node);
  const lanes = element("div", "lanes", ...lifelines(before, after), arrow(event, nodes));
  if (event.kind === "role" || event.role === "down") {
    lanes.append(pill(column, event.role, event.term));
  } else {
    lanes.append(styled(element("i", "dot"), { "--at": column }));
  }
  lanes.setAttribute("aria-hidden", "true");
  const repeats = event.repeats ? element("span", "", ` (${count(event.repeats + 1)} times)`) : null;
  const text = element("p", "", element("b", "", `Node ${event.node}:`), " ", event.text, repeats, ...recordingLink(event));
  return element("li", `row kind-${event.kind.replace(/[^a-z]/g, "")}`, eventTime(event), lanes, text);
}

// An election has a page that leads to its recording.
function recordingLink({ kind, role, term }) {
  if (kind !== "role" || role !== "leader" || !Number.isSafeInteger(term)) return [];
  const link = element("a", "", "recording");
  link.href = `recordings/${term}`;
  return [" · ", link];
}

// The last row: the role and the term that each member has now.
function presentRow(members, before) {
  const roles = members.map((member) => member.overview?.role ?? "down");
  const pills = members.map((member, column) => pill(column, roles[column], member.overview?.term));
  const row = element("li", "row after-pause", element("time", "", "now"), element("div", "lanes", ...lifelines(before, []), ...pills));
  row.setAttribute("aria-hidden", "true");
  return row;
}

function lifelines(before, after) {
  const bar = (column, role, part) => styled(element("i", `bar ${roleClass(role)} ${part}`), { "--at": column });
  return before.flatMap((role, column) => {
    if (role === after[column]) return [bar(column, role, "")];
    return [bar(column, role, "before"), known(after[column]) ? bar(column, after[column], "after") : null];
  });
}

function arrow(event, nodes) {
  const [from, to] = [event.received_from ?? event.node, event.sent_to ?? event.node].map((node) => nodes.indexOf(node));
  if (from < 0 || to < 0 || from === to) return null;
  const made = element("i", `arrow ${from < to ? "rightwards" : "leftwards"}`, element("span", "", arrowLabels.get(event.kind) ?? ""));
  return styled(made, { "--at": Math.min(from, to), "--span": Math.abs(from - to) });
}

function pill(column, role, term) {
  const [long, short] = role === "down" ? ["no response", "×"] : [`${role} ${shortTerm(term)}`, role.slice(0, 1).toUpperCase()];
  const made = element("i", `pill ${roleClass(role)}`, element("span", "long", long), element("span", "short", short));
  return styled(made, { "--at": column });
}

function eventTime({ unix_microseconds: at }) {
  const date = new Date(at / 1000);
  const fraction = element("span", "", `.${String(date.getMilliseconds()).padStart(3, "0")}`);
  const isRecent = Date.now() - date < 86_400_000;
  const made = isRecent ? element("time", "", timeOfDay(date), fraction)
    : element("time", "", date.toLocaleDateString("en-GB", { day: "numeric", month: "short" }), element("span", "", ` ${timeOfDay(date)}`));
  made.title = date.toString();
  return made;
}
