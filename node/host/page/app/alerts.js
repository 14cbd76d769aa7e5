// Applies the alert rules for Prometheus to the metrics, so that the page reports all that they know.
//
// A rule counts at once, without its `for`. The page has no metrics from before it was opened: until it
// has watched a counter for the range of a rule, all that was counted since the start may be recent.

import { count, duration, plain } from "./format.js";
import { compile, keyOf, vector } from "./promql.js";

/** @import { Expression, Labels, Sample, Selector, Source } from "./promql.js" */

/**
 * @typedef {object} Rule
 * @property {string} name
 * @property {"bad" | "warn"} level
 * @property {boolean} hasFor whether Prometheus waits for the condition to last
 * @property {string} summary
 * @property {string} description
 * @property {Expression} evaluate
 * @property {Selector[]} selectors
 */

/** @typedef {{ rule: string, level: "bad" | "warn", text: string, advice: string }} Alert */
/** @typedef {{ time: number, series: Map<string, Sample[]> }} Scrape */

/**
 * Reads the rules of alerts.yml, whose values have one line each.
 * @param {string} text
 * @returns {Rule[]}
 * @throws {Error} that names the rule, and what the page lacks for it
 */
export function parseRules(text) {
  const blocks = text.split(/^\s*- alert: /m).slice(1);
  if (blocks.length === 0) throw new Error("alerts.yml has no rules");
  return blocks.map((block) => {
    const name = block.split(/\s/, 1)[0] ?? "";
    const field = (/** @type {string} */ key) => {
      const value = new RegExp(`^\\s*${key}: ([^|>\\s].*)$`, "m").exec(block)?.[1]?.trim();
      if (value === undefined) throw new Error(`it needs \`${key}:\` with its value in the same line`);
      return value.startsWith('"') ? String(JSON.parse(value)) : value;
    };
    try {
      const [summary, description] = [field("summary"), field("description")];
      expand(summary + description, { labels: {}, value: 0 });
      return { name, level: field("severity") === "critical" ? "bad" : "warn", hasFor: /^\s*for: /m.test(block), summary, description, ...compile(field("expr")) };
    } catch (error) {
      throw new Error(`the rule ${name} of deploy/alerts.yml: ${error instanceof Error ? error.message : error}`, { cause: error });
    }
  });
}

/** The rules, and the metrics of the last minutes. */
export class Alerts {
  #rules;
  #pattern;
  /**
   * The oldest first.
   * @type {Scrape[]}
   */
  #scrapes = [];
  /** @type {Scrape | null} */
  #latest = null;

  /** @param {Rule[]} rules */
  constructor(rules) {
    this.#rules = rules;
    const names = new Set(rules.flatMap((rule) => rule.selectors.map((selector) => selector.name)));
    this.#pattern = new RegExp(`^(${[...names].join("|")})(?:\\{(.*)\\})? (\\S+)$`, "gm");
  }

  /**
   * Takes the series that the rules need from a page of metrics.
   * @param {string} page
   * @param {Labels} target the labels that Prometheus would add
   * @param {number} time in seconds since 1970
   */
  record(page, target, time) {
    /** @type {Map<string, Sample[]>} */
    const series = new Map([["up", [{ labels: target, value: 1 }]]]);
    for (const [, name = "", text = "", value] of page.matchAll(this.#pattern)) {
      const pairs = [...text.matchAll(/(\w+)="((?:[^"\\]|\\.)*)"/g)];
      const labels = Object.fromEntries(pairs.map(([, label, raw = ""]) => [label, raw.replace(/\\(["\\])/g, "$1")]));
      if (!series.has(name)) series.set(name, []);
      series.get(name)?.push({ labels: { ...labels, ...target }, value: Number(value) });
    }
    this.#latest = { time, series };
    if (time - (this.#scrapes.at(-1)?.time ?? -Infinity) < SCRAPE_SECONDS) return;
    // Most counters are zero, which is what a missing sample counts as.
    const counted = [...series].map(([name, samples]) => /** @type {const} */ ([name, samples.filter((it) => it.value !== 0)]));
    this.#scrapes = [...this.#scrapes.slice(1 - MAX_SCRAPES), { time, series: new Map(counted) }];
  }

  /**
   * Notes that the metrics could not be read.
   * @param {Labels} target
   * @param {number} time
   */
  recordFailure(target, time) {
    this.#latest = { time, series: new Map([...(this.#latest?.series ?? []), ["up", [{ labels: target, value: 0 }]]]) };
  }

  /** @returns {Alert[]} */
  firing() {
    const latest = this.#latest;
    if (latest === null) return [];
    return this.#rules.flatMap(({ name, level, hasFor, summary, description, evaluate, selectors }) => {
      let period = "";
      /** @type {Source} */
      const source = {
        time: latest.time,
        samples: (metric) => latest.series.get(metric) ?? [],
        increases: (metric, seconds) => {
          const before = this.#scrapes.findLast((scrape) => scrape.time <= latest.time - seconds);
          period = before === undefined ? SINCE_START : `in ${duration(latest.time - before.time)}`;
          return increases(source.samples(metric), before?.series.get(metric) ?? []);
        },
      };
      return vector(evaluate(source)).map((sample) => {
        // Prometheus shows the labels and the value beside a summary.
        const fixed = selectors.flatMap(({ matchers }) => matchers.filter((it) => it.operator === "=").map((it) => it.label));
        const labels = Object.entries(sample.labels).filter(([label]) => !["job", "instance", ...fixed].includes(label) && !summary.includes(`$labels.${label}`));
        const details = labels.map(([label, value]) => `${label} ${plain(value)}`);
        if (period !== "" && !summary.includes("$value")) details.push(`${number(sample.value)} ${period}`);
        const text = expand(summary, sample).replace(/\.?$/, () => (details.length === 0 ? "." : `: ${details.join(", ")}.`));
        // A count from any time since the start does not show that something lasts.
        return { rule: name, level: hasFor && period === SINCE_START ? "warn" : level, text, advice: expand(description, sample) };
      });
    });
  }
}

/**
 * @param {Sample[]} now
 * @param {Sample[]} before
 * @returns {Sample[]}
 */
function increases(now, before) {
  const earlier = new Map(before.map((sample) => [keyOf(sample.labels), sample.value]));
  return now.map(({ labels, value }) => {
    const start = value === 0 ? 0 : (earlier.get(keyOf(labels)) ?? 0);
    // A smaller number is that of a process that has started again.
    return { labels, value: value < start ? value : value - start };
  });
}

/**
 * Fills in a template of Prometheus.
 * @param {string} template
 * @param {Sample} sample
 * @returns {string}
 */
function expand(template, { labels, value }) {
  return template.replace(/\{\{\s*(.*?)\s*\}\}/g, (_, /** @type {string} */ action) => {
    if (/^\$labels\.\w+$/.test(action)) return plain(labels[action.slice("$labels.".length)] ?? "");
    const format = FORMATS.get(action.replace(/\s/g, ""));
    if (format === undefined) throw new Error(`FORMATS in node/host/page/app/alerts.js lacks '${action}'`);
    return format(value);
  });
}

/** @param {number} value */
function number(value) {
  return Number.isInteger(value) ? count(value) : value.toFixed(2);
}

const FORMATS = new Map(/** @type {[string, (value: number) => string][]} */ ([
  ["$value", number],
  ["$value|humanize", number],
  ["$value|humanizeDuration", (value) => (value < 0 ? `0 s (that was ${duration(-value)} ago)` : duration(value))],
  ["$value|humanizePercentage", (value) => `${Math.round(value * 100)}%`],
]));
const SINCE_START = "since it started";
// The history reaches back two hours, which bounds the range of a rule.
const SCRAPE_SECONDS = 30;
const MAX_SCRAPES = 240;
