// Evaluates the part of PromQL that the alert rules use, over the metrics of one process.

/** @typedef {Record<string, string>} Labels */
/** @typedef {{ labels: Labels, value: number }} Sample */
/** @typedef {number | Sample[]} Value */

/**
 * The metrics that an expression reads.
 * @typedef {object} Source
 * @property {number} time now, in seconds since 1970
 * @property {(name: string) => Sample[]} samples
 * @property {(name: string, seconds: number) => Sample[]} increases of counters, within the last seconds
 */

/** @typedef {(source: Source) => Value} Expression */
/** @typedef {{ name: string, matchers: { label: string, operator: string, text: string }[] }} Selector */

/**
 * Compiles an expression.
 * @param {string} text
 * @returns {{ evaluate: Expression, selectors: Selector[] }}
 * @throws {Error} that names what this file lacks
 */
export function compile(text) {
  const parser = new Parser(text);
  const evaluate = parser.expression(0);
  parser.expect("");
  return { evaluate, selectors: parser.selectors };
}

class Parser {
  /** @type {Selector[]} */
  selectors = [];
  /** @type {string[]} */
  #tokens;

  /** @param {string} text */
  constructor(text) {
    this.#tokens = text.match(/"(?:[^"\\]|\\.)*"|[\w.]+|[=!]~|[=!<>]=|\S/g) ?? [];
  }

  /** @param {string} token empty for the end */
  expect(token) {
    const found = this.#next();
    if (found !== token) throw unknown(found);
  }

  /**
   * Parses operators from this level of precedence up.
   * @param {number} level
   * @returns {Expression}
   */
  expression(level) {
    const operators = PRECEDENCE[level];
    if (operators === undefined) return this.#operand();
    let result = this.expression(level + 1);
    while (operators.includes(this.#tokens[0] ?? "")) {
      const [operator, left] = [this.#next(), result];
      const matching = this.#grouping("on", "ignoring") ?? ((/** @type {Labels} */ labels) => labels);
      const right = this.expression(level + 1);
      result = (source) => binary(operator, left(source), right(source), (sample) => keyOf(matching(sample.labels)));
    }
    return result;
  }

  /** @returns {Expression} */
  #operand() {
    const token = this.#next();
    if (token === "(") return this.#closed(this.expression(0));
    if (/^[\d.]+(e\d+)?$/.test(token)) return () => Number(token);
    const aggregate = AGGREGATIONS.get(token);
    if (aggregate !== undefined) return this.#aggregation(aggregate);
    if (this.#take("(")) return this.#closed(this.#call(token));
    const select = this.#selector(token);
    return (source) => select(source.samples(token));
  }

  /**
   * @param {string} name
   * @returns {Expression}
   */
  #call(name) {
    if (name === "time") return (source) => source.time;
    if (name === "timestamp") {
      const inner = this.expression(0);
      // The page evaluates each scrape at its own time.
      return (source) => vector(inner(source)).map(({ labels }) => ({ labels, value: source.time }));
    }
    if (name !== "increase" && name !== "rate") throw unknown(`${name}()`);
    const metric = this.#next();
    const select = this.#selector(metric);
    this.expect("[");
    const range = this.#next();
    const seconds = Number(range.slice(0, -1)) * (UNITS.get(range.slice(-1)) ?? NaN);
    if (Number.isNaN(seconds)) throw unknown(range);
    this.expect("]");
    const divisor = name === "rate" ? seconds : 1;
    return (source) => select(source.increases(metric, seconds)).map(({ labels, value }) => ({ labels, value: value / divisor }));
  }

  /**
   * @param {(values: number[]) => number} aggregate
   * @returns {Expression}
   */
  #aggregation(aggregate) {
    const before = this.#grouping("by", "without");
    this.expect("(");
    const inner = this.#closed(this.expression(0));
    const group = before ?? this.#grouping("by", "without") ?? (() => ({}));
    return (source) => {
      /** @type {Map<string, { labels: Labels, values: number[] }>} */
      const groups = new Map();
      for (const sample of vector(inner(source))) {
        const labels = group(sample.labels);
        const known = groups.get(keyOf(labels)) ?? { labels, values: /** @type {number[]} */ ([]) };
        known.values.push(sample.value);
        groups.set(keyOf(labels), known);
      }
      return [...groups.values()].map(({ labels, values }) => ({ labels, value: aggregate(values) }));
    };
  }

  /**
   * Parses a list of labels to keep or to drop, if one follows.
   * @param {string} keep
   * @param {string} drop
   * @returns {((labels: Labels) => Labels) | null}
   */
  #grouping(keep, drop) {
    const isKept = this.#take(keep);
    if (!isKept && !this.#take(drop)) return null;
    this.expect("(");
    const names = this.#list(")", () => this.#next());
    return (labels) => Object.fromEntries(Object.entries(labels).filter(([name]) => names.includes(name) === isKept));
  }

  /**
   * @param {string} name
   * @returns {(samples: Sample[]) => Sample[]}
   */
  #selector(name) {
    if (!/^[a-z_]\w*$/i.test(name)) throw unknown(name);
    const matcher = () => ({ label: this.#next(), operator: this.#next(), text: String(JSON.parse(this.#next())) });
    const matchers = this.#take("{") ? this.#list("}", matcher) : [];
    this.selectors.push({ name, matchers });
    const tests = matchers.map(({ label, operator, text }) => {
      const pattern = operator.endsWith("~") ? new RegExp(`^(?:${text})$`) : null;
      const matches = (/** @type {string} */ value) => pattern?.test(value) ?? value === text;
      return (/** @type {Labels} */ labels) => matches(labels[label] ?? "") === operator.startsWith("=");
    });
    return (samples) => samples.filter(({ labels }) => tests.every((test) => test(labels)));
  }

  /**
   * @template T
   * @param {string} end
   * @param {() => T} item
   * @returns {T[]}
   */
  #list(end, item) {
    const items = [];
    while (!this.#take(end)) {
      if (this.#tokens.length === 0) throw unknown("");
      items.push(item());
      this.#take(",");
    }
    return items;
  }

  /** @param {Expression} expression */
  #closed(expression) {
    this.expect(")");
    return expression;
  }

  /** @param {string} token */
  #take(token) {
    return this.#tokens[0] === token && this.#next() === token;
  }

  #next() {
    return this.#tokens.shift() ?? "";
  }
}

/**
 * @param {string} operator
 * @param {Value} left
 * @param {Value} right
 * @param {(sample: Sample) => string} key by which samples of both sides belong together
 * @returns {Value}
 */
function binary(operator, left, right, key) {
  const apply = OPERATORS.get(operator);
  if (apply === undefined) {
    if (operator === "or") return [...vector(left), ...vector(binary("unless", right, left, key))];
    const keys = new Set(vector(right).map(key));
    return vector(left).filter((sample) => keys.has(key(sample)) === (operator === "and"));
  }
  if (typeof left === "number" && typeof right === "number") return Number(apply(left, right));
  const others = new Map(typeof right === "number" ? [] : right.map((sample) => [key(sample), sample.value]));
  return vector(typeof left === "number" ? right : left).flatMap((sample) => {
    const other = typeof right === "number" ? right : others.get(key(sample));
    const result = other !== undefined && apply(typeof left === "number" ? left : sample.value, other);
    // A comparison keeps or drops a sample.
    return typeof result === "number" ? [{ labels: sample.labels, value: result }] : result ? [sample] : [];
  });
}

/**
 * @param {Value} value
 * @returns {Sample[]}
 */
export function vector(value) {
  return typeof value === "number" ? [{ labels: {}, value }] : value;
}

/**
 * Returns a text that is the same for the same labels.
 * @param {Labels} labels
 */
export function keyOf(labels) {
  return JSON.stringify(Object.entries(labels).sort());
}

/** @param {string} token */
function unknown(token) {
  return new Error(token === "" ? "the expression ends too early" : `node/host/page/app/promql.js does not know '${token}'`);
}

const PRECEDENCE = [["or"], ["and", "unless"], ["==", "!=", "<", "<=", ">", ">="], ["+", "-"], ["*", "/"]];
const UNITS = new Map([["s", 1], ["m", 60], ["h", 3600], ["d", 86_400]]);
const OPERATORS = new Map(/** @type {[string, (a: number, b: number) => number | boolean][]} */ ([
  ["+", (a, b) => a + b],
  ["-", (a, b) => a - b],
  ["*", (a, b) => a * b],
  ["/", (a, b) => a / b],
  ["==", (a, b) => a === b],
  ["!=", (a, b) => a !== b],
  ["<", (a, b) => a < b],
  ["<=", (a, b) => a <= b],
  [">", (a, b) => a > b],
  [">=", (a, b) => a >= b],
]));
const AGGREGATIONS = new Map(/** @type {[string, (values: number[]) => number][]} */ ([
  ["sum", (values) => values.reduce((sum, value) => sum + value, 0)],
  ["min", (values) => Math.min(...values)],
  ["max", (values) => Math.max(...values)],
  ["count", (values) => values.length],
]));
