// The rates of counters, and their history since the page was opened.

/** Rates of counters, each from two successive values. */
export class Rates {
  /** @type {Map<string, { value: number, at: number, rates: number[] }>} */
  #counters = new Map();

  /**
   * @param {string} name
   * @param {number} value
   * @param {number} now in milliseconds
   */
  record(name, value, now) {
    const last = this.#counters.get(name);
    // A smaller number is that of a process that has started again.
    if (last === undefined || value < last.value) {
      this.#counters.set(name, { value, at: now, rates: [] });
    } else if (last.at < now) {
      last.rates.push(((value - last.value) * 1000) / (now - last.at));
      if (MAX_HISTORY < last.rates.length) last.rates.shift();
      Object.assign(last, { value, at: now });
    }
  }

  /**
   * Returns the latest rate.
   * @param {string} name
   * @returns {number | null}
   */
  of(name) {
    return this.history(name).at(-1) ?? null;
  }

  /**
   * Returns the last rates, the oldest first.
   * @param {string} name
   * @returns {number[]}
   */
  history(name) {
    return this.#counters.get(name)?.rates ?? [];
  }

  /**
   * Forgets the counters that were not recorded since.
   * @param {number} since
   */
  forget(since) {
    for (const [name, { at }] of this.#counters) if (at < since) this.#counters.delete(name);
  }
}

/**
 * Draws rates as a line behind the text of an element, from zero up to the highest. An element without
 * rates has no line.
 * @param {Element} element
 * @param {number[] | undefined} rates
 */
export function showHistory(element, rates) {
  let svg = element.querySelector("svg");
  if (rates === undefined) {
    svg?.remove();
    return;
  }
  if (svg === null) {
    svg = element.appendChild(document.createElementNS(SVG, "svg"));
    const attributes = { class: "history", viewBox: "0 0 100 20", preserveAspectRatio: "none", "aria-hidden": "true" };
    for (const [name, value] of Object.entries(attributes)) svg.setAttribute(name, value);
    svg.append(document.createElementNS(SVG, "polyline"));
  }
  const highest = Math.max(...rates, Number.MIN_VALUE);
  const step = 100 / Math.max(rates.length - 1, MIN_STEPS);
  const points = rates.map((rate, index) => `${(100 - (rates.length - 1 - index) * step).toFixed(1)},${(19 - (18 * rate) / highest).toFixed(1)}`);
  svg.firstElementChild?.setAttribute("points", points.join(" "));
}

const SVG = "http://www.w3.org/2000/svg";
// Two minutes, unless the cluster is so large that it is read less often.
const MAX_HISTORY = 60;
// A short history does not fill its width.
const MIN_STEPS = 10;
