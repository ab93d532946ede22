// The charts. They show the history that the nodes keep, and for the last two minutes what the page has seen.
const recentSeconds = 120;
// A chart has the first of these widths that holds its points.
const widthsSeconds = [30, 60, recentSeconds, 300, 600, 1200, 1800, 3600];
// A longer time between two points is drawn as a gap. The history has a point every ten seconds.
const gapSeconds = { seen: 6, history: 25 };
const chartHeight = 100;
const seen = [];
let showsRecentOnly = false;

const timeSeries = (field) => [
  { name: "p99", of: (cluster) => cluster[field]?.p99_milliseconds },
  { name: "median", of: (cluster) => cluster[field]?.p50_milliseconds },
];

function ofFollowers(cluster, choose) {
  const lags = cluster.members.flatMap((member) => member.overview?.host?.lag_entries ?? member.lag_entries).filter(known);
  return lags.length ? choose(...lags) : null;
}

const charts = [
  {
    title: "Throughput", absent: "measuring", format: count, scaleMin: 10,
    series: [
      { name: "writes/s", of: (cluster) => cluster.writes_per_second },
      { name: "reads/s", of: (cluster) => cluster.reads_per_second },
    ],
  },
  { title: "Write latency", absent: "no writes", format: milliseconds, scaleMin: 1, series: timeSeries("write_time") },
  { title: "Leader’s disk sync", titleOfHosts: "Slowest disk sync", absent: "no writes", format: milliseconds, scaleMin: 1, series: timeSeries("sync_time") },
  {
    title: "Follower lag, entries", absent: "no follower is known", format: count, scaleMin: 10,
    series: [
      { name: "most", of: (cluster) => ofFollowers(cluster, Math.max) },
      { name: "least", of: (cluster) => ofFollowers(cluster, Math.min) },
    ],
  },
];

function showCharts(cluster) {
  const at = cluster.unix_microseconds / 1e6;
  // The clock of the node was set back.
  if (at < seen.at(-1)?.at) seen.length = 0;
  if (at !== seen.at(-1)?.at) {
    const values = charts.map((chart) => chart.series.map((series) => series.of(cluster)));
    seen.push({ at, gap: gapSeconds.seen, values });
  }
  while (seen[0].at < at - recentSeconds) seen.shift();
  const secondsMax = showsRecentOnly ? recentSeconds : widthsSeconds.at(-1);
  const isMissed = (point) => point.at < at && !seen.some((other) => Math.abs(other.at - point.at) <= 1);
  const points = [...(cluster.history ?? []).map(historyPoint).filter(isMissed), ...seen]
    .filter((point) => at - point.at <= secondsMax).sort((a, b) => a.at - b.at);
  const seconds = widthsSeconds.find((width) => at - points[0].at <= width);
  const titled = (chart) => (cluster.groups && chart.titleOfHosts ? { ...chart, title: chart.titleOfHosts } : chart);
  fill(byId("charts"), charts.map((chart, place) => chartPanel(titled(chart), place, points, seconds)));
}

// The values are in the order of the charts and of their series.
function historyPoint([at, , writes, reads, ...pairs]) {
  return { at, gap: gapSeconds.history, values: [[writes, reads], ...pairs.map((pair) => pair ?? [])] };
}

function chartPanel({ title, absent, format, scaleMin, series }, place, points, seconds) {
  const now = points.at(-1).at;
  const highest = Math.max(0, ...points.flatMap((point) => point.values[place]).filter(known));
  const scale = roundScale(Math.max(scaleMin, highest));
  const [first, second] = series.map((_, which) => runs(points, (point) => point.values[place][which]).map((run) =>
    run.map(([at, value]) => [100 - (now - at) / seconds * 100, chartHeight * (1 - value / scale)])));
  const line = (run) => `M${run.map(([x, y]) => `${x.toFixed(2)} ${y.toFixed(2)}`).join("L")}h0`;
  const area = (run) => `${line(run)}V${chartHeight}H${run[0][0].toFixed(2)}Z`;
  const label = `${title}: at most ${format(highest)} in the last ${duration(seconds)}`;
  const picture = shape("svg", { viewBox: `0 0 100 ${chartHeight}`, preserveAspectRatio: "none", role: "img", "aria-label": label },
    shape("path", { class: "grid", d: `M0 0H100M0 ${chartHeight}H100` }),
    shape("path", { class: "area", d: first.map(area).join("") }),
    shape("path", { class: "second", d: second.map(line).join("") }),
    shape("path", { class: "first", d: first.map(line).join("") }));
  const latest = points.at(-1).values[place];
  const figure = ({ name }, which) => element("div", "", element("dt", "", name), element("dd", "", format(latest[which])));
  return element("div", "panel chart",
    element("h2", "", title),
    element("dl", "", ...series.map(figure)),
    element("p", "axis", element("span", "", latest.some(known) ? "" : absent), element("span", "", format(scale))),
    picture,
    element("p", "axis", element("span", "", `${duration(seconds)} ago`), element("span", "", "now")));
}

// The points with a value, as runs without a gap.
function runs(points, valueOf) {
  const found = [];
  let last = null;
  for (const point of points) {
    const value = valueOf(point);
    if (known(value)) {
      if (last === null || point.at - last.at > Math.max(point.gap, last.gap)) found.push([]);
      found.at(-1).push([point.at, value]);
    }
    last = known(value) ? point : null;
  }
  return found;
}

// The least of 1, 2, 5, 10, 20 and so on that is not below a value.
function roundScale(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 5, 10].map((step) => step * power).find((scale) => scale >= value);
}
