// The tables for hosts of many groups.
const ofColumns = (...names) => columns.filter(([name]) => names.includes(name));
const alarming = (value) => (value ? attention(count(value)) : count(value));

const hostColumns = [
  ...ofColumns("node"),
  ["role", "State", (member) => roleCell({ ...member, part: "voter" })],
  ["groups", "Groups", ({ overview }) => [count(overview?.host?.groups), note(overview && `${count(overview.host?.asleep)} asleep`)]],
  ["progress", "Leads", leadingCell],
  ["leaderless", "No leader", ({ overview: { host } }) => [alarming(host?.leaderless)]],
  ["missing", "Miss a voter", ({ overview: { host } }) => [alarming(host?.under_replicated)]],
  ["size", "Shared log", ({ overview: { log } }) => [bytes(log.bytes)]],
  ["writes", "Writes/s", ({ figures }) => [count(figures.commits_per_second)]],
  ...ofColumns("reads", "sync", "certificate"),
];

const groupColumns = [
  ["group", "Group", ({ group }) => [`${group}`]],
  ["state", "State", (group) => [group.problem ? attention(`${group.problem} on node ${group.host}`) : group.is_asleep ? "asleep" : "awake"]],
  ["leader", "Leader", ({ leader }) => [`${leader ?? "–"}`]],
  ["voters", "Voters", ({ voters }) => [voters.join(", ")]],
  ["writes", "Writes/s", (group) => [count(group.writes_per_second)]],
  ["queries", "Reads/s", (group) => [count(group.reads_per_second)]],
  ["size", "Size", (group) => [bytes(group.log_bytes + (group.snapshot_bytes ?? 0))]],
  ["lag", "Lag", (group) => [count(group.lag_entries)]],
];

const leadersOf = (cluster) => cluster.members.reduce((sum, member) => sum + (member.overview?.host?.leading ?? 0), 0);

// The bar is the host's share of all leaders.
function leadingCell({ overview }, cluster) {
  if (!overview) return ["not responding"];
  const leading = overview.host?.leading ?? 0;
  const width = `${(100 * leading / Math.max(1, leadersOf(cluster))).toFixed(1)}%`;
  return [counted(leading, "group", "groups"), element("div", "meter leader", styled(element("i"), { width }))];
}

function showHosts(cluster) {
  setText(byId("members-title"), "Hosts");
  showTable(byId("members"), hostColumns, cluster.members.map((member) => memberRow(hostColumns, member, cluster)));
  const responding = cluster.members.filter((member) => member.overview).length;
  fill(byId("totals"), [total("Responding", `${responding} of ${cluster.members.length}`), total("Leaders", count(leadersOf(cluster)))]);
}

function showGroups({ groups }) {
  showTable(byId("groups"), groupColumns, groups.map((group) => element("tr", "", ...cellsOf(groupColumns, group))));
}
