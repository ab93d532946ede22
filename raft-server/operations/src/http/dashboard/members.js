// The table of the members, and what they wait for.
const note = (text) => (text ? element("small", "", text) : null);
const attention = (text) => element("span", "attention", `▲ ${text}`);

// The first columns have a content also for a member that does not respond.
const columnsOfAll = 4;
const columns = [
  ["node", "Node", nodeCell],
  ["role", "Role", roleCell],
  ["term", "Term", ({ overview }) => [shortTerm(overview?.term)]],
  ["progress", "Replication", progressCell],
  ["committed", "Committed", ({ overview: { log } }) => [count(log.commit_index), note(`applied ${count(log.applied_index)}`)]],
  ["log", "Log", logCell],
  ["reads", "Reads/s", ({ figures }) => [count(figures.reads_per_second)]],
  ["sync", "Sync p99", ({ figures }) => [milliseconds(figures.sync_time?.p99_milliseconds)]],
  ["watches", "Watches", ({ overview: { services } }) =>
    [count(services?.watches), note(services?.slow_watches ? `${count(services.slow_watches)} slow` : "")]],
  ["disk", "Free disk", diskCell],
  ["certificate", "Certificate", certificateCell],
];

const total = (name, value) => element("span", "", `${name} `, element("b", "", value));

function showTable(table, columns, rows) {
  const head = ([name, title]) => Object.assign(element("th", `column-${name}`, title), { scope: "col" });
  fill(table.tHead, [element("tr", "", ...columns.map(head))]);
  fill(table.tBodies[0], rows);
}

function showMembers(cluster) {
  showTable(byId("members"), columns, cluster.members.map((member) => memberRow(columns, member, cluster)));
  const responding = cluster.members.filter((member) => member.overview).length;
  const stores = cluster.members.map((member) => member.overview?.store).filter(known);
  const highest = (name) => (stores.length ? Math.max(...stores.map((store) => store[name])) : null);
  const newest = stores.find((store) => store.revision === highest("revision"));
  fill(byId("totals"), [
    total("Responding", `${responding} of ${cluster.members.length}`),
    total("Term", count(cluster.term)),
    total("Store", bytes(highest("size_bytes"))),
    total("Keys", count(newest?.keys)),
    total("Revision", count(newest?.revision)),
    total("Compacted", count(highest("compact_revision"))),
    total("Leases", count(cluster.leases)),
    total("Watches", count(cluster.watches)),
  ].slice(0, stores.length ? undefined : 2));
}

function cellsOf(columns, member, cluster) {
  return columns.map(([name, title, content], at) => {
    const cell = element(at ? "td" : "th", `column-${name}`, ...content(member, cluster));
    if (at) cell.dataset.label = title; else cell.scope = "row";
    return cell;
  });
}

function memberRow(columns, member, cluster) {
  const cells = cellsOf(columns.slice(0, member.overview ? columns.length : columnsOfAll), member, cluster);
  if (member.overview) return element("tr", "", ...cells);
  const reason = element("td", "reason", member.error ?? "");
  reason.colSpan = columns.length - columnsOfAll;
  return element("tr", "silent", ...cells, reason);
}

function nodeCell({ node, address }) {
  return [`Node ${node}`, note(address)];
}

function roleCell({ overview, part, silent_seconds: silent, is_status_only: isStatusOnly }) {
  if (!overview) {
    return [element("span", "badge down", "no response"), note(known(silent) ? `for ${duration(silent)}` : "")];
  }
  const role = part === "voter" || overview.role === "leader" ? overview.role : part;
  const detail = isStatusOnly ? "status only" : `up ${duration(overview.uptime_seconds)}`;
  return [element("span", `badge ${roleClass(overview.role)}`, role), note(`${overview.release} · ${detail}`)];
}

// The bar is the part of the leader's log that the member has, or of the snapshot that it has received.
function progressCell(member, cluster) {
  const meter = (kind, part) =>
    element("div", `meter ${kind}`, styled(element("i"), { width: `${(100 * Math.min(1, Math.max(0, part))).toFixed(1)}%` }));
  const { transfer, lag_entries: lag } = member;
  const leader = cluster.members.find((other) => other.node === cluster.leader)?.overview;
  // In an idle cluster a member that is down lacks no entry.
  if (!member.overview) return ["not responding", note(lag ? `${counted(lag, "entry", "entries")} behind` : "")];
  if (transfer) {
    const part = transfer.size_bytes ? transfer.bytes / transfer.size_bytes : 1;
    return [`snapshot: ${Math.floor(100 * part)} % of ${bytes(transfer.size_bytes)}`, meter("snapshot", part)];
  }
  if (leader && member.node === cluster.leader) return [`last entry ${count(leader.log.last_index)}`, meter("leader", 1)];
  if (member.needs_snapshot) return ["needs a snapshot", meter("snapshot", 0)];
  if (!known(lag)) return [`last entry ${count(member.overview.log.last_index)}`];
  const entries = Math.max(1, leader.log.last_index - leader.log.first_index + 1);
  return [lag ? `${counted(lag, "entry", "entries")} behind` : "up to date", meter("", 1 - lag / entries)];
}

function logCell({ overview: { log } }) {
  const snapshot = known(log.snapshot_index) ? `snapshot at ${count(log.snapshot_index)}` : `from entry ${count(log.first_index)}`;
  return [bytes(log.bytes), note(snapshot)];
}

function diskCell({ overview: { disk } }) {
  if (!disk) return ["–"];
  return [disk.is_low ? attention(bytes(disk.free_bytes)) : bytes(disk.free_bytes), note(disk.is_low ? `reserve ${bytes(disk.reserve_bytes)}` : "")];
}

function certificateCell({ overview: { certificate_seconds_left: left, certificate_expires_soon: isSoon } }) {
  if (left < 0) return [attention("expired")];
  return [isSoon ? attention(duration(left)) : duration(left)];
}

// Nodes under load always have findings on these topics.
const routineTopics = ["commit", "apply", "reads", "followers", "compaction"];

// Routine findings come last. The leader's come first: they explain those of the others.
function showFindings(cluster) {
  const isLeader = (member) => Number(member.node === cluster.leader);
  const members = cluster.members.filter((member) => member.overview).sort((a, b) => isLeader(b) - isLeader(a));
  const all = members.flatMap(({ node, overview: { problem, findings } }) =>
    [...(problem ? [{ topic: "problem", text: problem }] : []), ...findings].map((finding) => ({ node, ...finding })));
  const isRoutine = ({ topic }) => Number(routineTopics.includes(topic));
  // What several nodes find is shown once.
  const groups = new Map();
  for (const { node, topic, text } of all.sort((a, b) => isRoutine(a) - isRoutine(b))) {
    groups.set(text, { topic, text, nodes: [...(groups.get(text)?.nodes ?? []), node] });
  }
  const items = [...groups.values()].map(({ nodes, topic, text }) => {
    const who = element("b", "", `${nodes.length > 1 ? "Nodes" : "Node"} ${nodes.join(", ")}`);
    return element("li", "", element("small", "", who, ` · ${topic}`), text);
  });
  const nothing = element("p", "empty", "Nothing waits", note("No node that responds waits for a leader, a disk, a peer or a queue."));
  fill(byId("findings"), [items.length ? element("ul", "", ...items) : nothing]);
}
