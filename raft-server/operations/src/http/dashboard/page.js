// Requests the overview once a second, unless the page is paused or hidden, and shows it.
const intervalMilliseconds = 1000;
// The node itself may wait some seconds for members that do not respond.
const responseMillisecondsMax = 6000;
const circle = "M11 1a10 10 0 1 0 0 20a10 10 0 0 0 0-20Z";
// Each level has a shape of its own.
const levels = {
  healthy: ["Healthy", circle, "M6.5 11.5l3 3l6-6.5"],
  degraded: ["Degraded", "M11 1L22 20H0Z", "M11 8v5M11 16.5v.01"],
  unavailable: ["Unavailable", "M7 1h8l6 6v8l-6 6H7l-6-6V7Z", "M7.5 7.5l7 7M14.5 7.5l-7 7"],
  lost: ["No contact", "M2 2h18v18H2Z", "M6.5 11h9"],
  unknown: ["Not ready", circle, "M11 6v5l3.5 2"],
};

// The overview that is shown, and when it arrived.
let shown = null;
let isPaused = false;
let isRequesting = false;
let timer = null;

async function refresh() {
  clearTimeout(timer);
  if (isPaused || isRequesting || document.hidden) return;
  isRequesting = true;
  const began = performance.now();
  const result = await requestOverview();
  isRequesting = false;
  if (isPaused) return;
  timer = setTimeout(refresh, Math.max(0, began + intervalMilliseconds - performance.now()));
  if (result.cluster) show(result.cluster); else showFailure(result.refusal);
}

async function requestOverview() {
  // The id of a node may be too large for a number.
  const exact = (_, value, context) =>
    (Number.isInteger(value) && !Number.isSafeInteger(value) && context ? context.source : value);
  try {
    const response = await fetch("v1/overview", { signal: AbortSignal.timeout(responseMillisecondsMax) });
    const text = await response.text();
    if (response.ok) return { cluster: JSON.parse(text, exact) };
    // Other responses are those of a proxy.
    return response.status === 503 ? { refusal: text.trim().slice(0, 200) } : {};
  } catch {
    return {};
  }
}

function show(cluster) {
  shown = { cluster, at: new Date() };
  byId("content").hidden = false;
  byId("content").classList.remove("stale");
  setText(byId("origin"), `seen from node ${cluster.seen_from} · cluster ${cluster.cluster}`);
  const { level, text } = cluster.verdict;
  showVerdict(level, `${text[0].toUpperCase()}${text.slice(1)}.`);
  showCharts(cluster);
  byId("events-panel").hidden = known(cluster.groups);
  byId("groups-panel").hidden = !known(cluster.groups);
  if (cluster.groups) showHosts(cluster); else showMembers(cluster);
  showFindings(cluster);
  if (cluster.groups) showGroups(cluster); else showDiagram(cluster);
  showFreshness();
}

function showFailure(refusal) {
  byId("content").classList.add("stale");
  const node = shown ? `Node ${shown.cluster.seen_from}, which serves this page,` : "The node that serves this page";
  const age = shown ? ` The figures below are from ${timeOfDay(shown.at)}.` : "";
  if (refusal) showVerdict("unknown", `${node} reports “${refusal}”.${age}`);
  else showVerdict("lost", `${node} does not respond. The cluster may still work: open the dashboard of another node.${age}`);
  showFreshness();
}

function showVerdict(level, text) {
  const [title, outline, sign] = levels[level];
  byId("verdict").className = level;
  const mark = shape("svg", { viewBox: "0 0 22 22" }, shape("path", { class: "shape", d: outline }), shape("path", { class: "sign", d: sign }));
  fill(byId("verdict-mark"), [mark]);
  setText(byId("verdict-title"), title);
  setText(byId("verdict-text"), text);
  document.title = `${title} · ${document.querySelector("h1").textContent}`;
}

function showFreshness() {
  const state = isPaused ? "Paused" : byId("content").classList.contains("stale") ? "Retrying" : "Live";
  setText(byId("freshness"), shown ? `${state} · ${timeOfDay(shown.at)}` : state);
}

function togglePause() {
  isPaused = !isPaused;
  document.body.classList.toggle("paused", isPaused);
  setText(byId("pause"), isPaused ? "Resume" : "Pause");
  if (isPaused) document.title = `Paused · ${document.querySelector("h1").textContent}`;
  showFreshness();
  refresh();
}

function toggleZoom() {
  showsRecentOnly = !showsRecentOnly;
  setText(byId("zoom"), showsRecentOnly ? "Zoom out" : "Zoom in");
  if (shown) showCharts(shown.cluster);
}

function setTheme(isDark) {
  document.documentElement.dataset.theme = isDark ? "dark" : "light";
  setText(byId("theme"), isDark ? "Light" : "Dark");
}

const toggleTheme = () => setTheme(document.documentElement.dataset.theme !== "dark");
const prefersDark = matchMedia("(prefers-color-scheme: dark)");
prefersDark.addEventListener("change", () => setTheme(prefersDark.matches));
byId("pause").addEventListener("click", togglePause);
byId("zoom").addEventListener("click", toggleZoom);
byId("theme").addEventListener("click", toggleTheme);
document.addEventListener("visibilitychange", refresh);
document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || event.repeat) return;
  if (event.key.toLowerCase() === "p") togglePause();
  if (event.key.toLowerCase() === "t") toggleTheme();
  if (event.key.toLowerCase() === "z") toggleZoom();
});
addEventListener("resize", () => shown && !shown.cluster.groups && showDiagram(shown.cluster));
setTheme(prefersDark.matches);
refresh();
