// Formats numbers, times and the text of other nodes.

/**
 * Returns text of other nodes as it may be shown. Line breaks and tabs stay. Other control characters,
 * and marks that change the direction of what follows, are spelled out.
 * @param {string} text
 * @returns {string}
 */
export function plain(text) {
  const spelled = (/** @type {string} */ mark) => `\\u{${(mark.codePointAt(0) ?? 0).toString(16)}}`;
  return text.replace(LINE_BREAK, "\n").replace(HIDDEN, spelled);
}

/**
 * Returns a name as it may be shown. It stays on one line, so that it cannot pass for two.
 * @param {string} name
 * @returns {string}
 */
export function oneLine(name) {
  return plain(name).replaceAll("\n", "↵");
}

/**
 * Returns the start of a long text, and an ellipsis.
 * @param {string} text
 * @param {number} max
 * @returns {string}
 */
export function cut(text, max) {
  return text.length <= max ? text : `${text.slice(0, max).replace(/[\ud800-\udbff]$/u, "")}…`;
}

/**
 * Returns a name, or the start of an id if there is none.
 * @param {string} name
 * @param {string} node
 * @returns {string}
 */
export function label(name, node) {
  return name === "" ? oneLine(cut(node, 13)) : oneLine(name);
}

/**
 * @param {number | null | undefined} seconds
 * @returns {string}
 */
export function duration(seconds) {
  if (seconds === null || seconds === undefined) return "–";
  if (seconds < 60) return `${Math.max(0, Math.floor(seconds))} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 172_800) return `${Math.floor(seconds / 3600)} h`;
  return `${count(Math.floor(seconds / 86_400))} days`;
}

/**
 * Returns a round-trip time.
 * @param {number | null | undefined} seconds
 * @returns {string}
 */
export function millis(seconds) {
  if (seconds === null || seconds === undefined) return "–";
  const value = seconds * 1000;
  if (value < 0.095) return `${value.toFixed(2)} ms`;
  return `${value < 10 ? value.toFixed(1) : count(Math.round(value))} ms`;
}

/**
 * @param {number | null | undefined} value
 * @returns {string}
 */
export function bytes(value) {
  if (value === null || value === undefined) return "–";
  let [rest, unit] = [value, 0];
  while (1024 <= rest && unit < UNITS.length - 1) {
    rest /= 1024;
    unit += 1;
  }
  return `${unit === 0 || 100 <= rest ? count(Math.round(rest)) : rest.toFixed(1)} ${UNITS[unit]}`;
}

/**
 * @param {number} value
 * @returns {string}
 */
export function count(value) {
  // The formats of the browser take too long to load.
  return String(value).replace(/\B(?=(\d{3})+$)/g, ",");
}

/**
 * Returns a number per second.
 * @param {number | null} value
 * @returns {string}
 */
export function rate(value) {
  if (value === null) return "–";
  return `${value === 0 || 10 <= value ? count(Math.round(value)) : value.toFixed(1)}/s`;
}

/**
 * Returns bytes per second.
 * @param {number | null} value
 * @returns {string}
 */
export function byteRate(value) {
  return value === null ? "–" : `${bytes(value)}/s`;
}

/**
 * Returns the time of day of an event.
 * @param {number} at in milliseconds since 1970
 * @returns {string}
 */
export function clock(at) {
  const time = new Date(at);
  const parts = [time.getHours(), time.getMinutes(), time.getSeconds()];
  return parts.map((part) => String(part).padStart(2, "0")).join(":");
}

/**
 * Returns a reason, as the admin API names it, in words.
 * @param {string} reason
 * @returns {string}
 */
export function words(reason) {
  return plain(reason).replaceAll("_", " ");
}

/**
 * Orders names by the alphabet, with numbers by their value: db-2 comes before db-10.
 * @param {string} a
 * @param {string} b
 * @returns {number}
 */
export function compareNames(a, b) {
  return COLLATOR.compare(a, b);
}

const COLLATOR = new Intl.Collator("en", { numeric: true });
const LINE_BREAK = /\r\n?|[\u0085\u2028\u2029]/gu;
// Control characters other than tabs and line breaks, marks of direction, and characters without a width.
const HIDDEN = /(?![\t\n])[\p{Cc}\u00ad\u061c\u180e\u200b-\u200f\u202a-\u202e\u2060-\u206f\ufeff\ufff9-\ufffb]/gu;
const UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];
