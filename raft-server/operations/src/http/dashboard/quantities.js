// Numbers as text. A figure that is not known is a dash.
const known = (value) => value !== null && value !== undefined;
const orDash = (format) => (value) => (known(value) ? format(Number(value)) : "–");

const count = orDash((value) => Math.round(value).toLocaleString("en-US"));
// A restored cluster has terms of 14 digits, which differ in the last ones.
const shortTerm = orDash((value) => (value < 100_000 ? count(value) : `…${String(value).slice(-3)}`));
const counted = (value, one, many) => `${count(value)} ${value === 1 ? one : many}`;

const milliseconds = orDash((value) => {
  if (value >= 1000) return `${Number((value / 1000).toFixed(1))} s`;
  return `${Number(value.toFixed(value < 1 ? 2 : value < 100 ? 1 : 0))} ms`;
});

const bytes = orDash((value) => {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, value)) / 10));
  return `${(Math.floor(value / 1024 ** power * 10) / 10).toFixed(power ? 1 : 0)} ${units[power]}`;
});

const duration = orDash((seconds) => {
  if (seconds < 120) return `${Math.floor(seconds)} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172800 ? `${Math.floor(seconds / 3600)} h` : `${count(Math.floor(seconds / 86400))} days`;
});

const timeOfDay = (date) => date.toLocaleTimeString("en-GB");
