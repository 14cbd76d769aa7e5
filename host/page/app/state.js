// What the page knows, and how it is read.

import { Alerts, parseRules } from "./alerts.js";
import { get, getText } from "./api.js";
import { label } from "./format.js";
import { view } from "./model.js";
import { Rates } from "./rates.js";

/** @import { Conn, Member, Process, Status, Topic, View } from "./model.js" */

/** What the page knows of the node or broker. It is read again and again. */
export class State {
  /**
   * The members as nodes see them, first as this node does.
   * @type {View[]}
   */
  views = [];
  /** @type {Status | null} */
  status = null;
  /** @type {Process | null} */
  process = null;
  /** @type {Topic[]} */
  topics = [];
  /** @type {Conn[]} */
  conns = [];
  rates = new Rates();
  /**
   * The alert rules with their metrics, or why the rules cannot be used; unknown before the first answer.
   * @type {Alerts | Error | null}
   */
  alerts = null;
  /** Whether there is a broker; unknown before the first answer. */
  hasBroker = true;
  /**
   * The other nodes whose view is shown; unknown before the first answer.
   * @type {unknown[] | null}
   */
  #others = null;

  /** Whether this is a node of a cluster, and no mere broker. */
  get isNode() {
    return this.process?.kind !== "broker";
  }

  /** Whether the token allows more than reading. */
  get mayChange() {
    return this.process?.read_only !== true;
  }

  /** Forgets what only a restart changes. */
  reconnected() {
    this.hasBroker = true;
    this.#others = null;
  }

  /** Notes that nothing answers. */
  disconnected() {
    if (this.alerts instanceof Alerts) this.alerts.recordFailure(this.#target(), Date.now() / 1000);
  }

  /** Reads all of it. */
  async read() {
    this.process = /** @type {Process | null} */ (await get("process"));
    const [metrics] = await Promise.all([getText("metrics"), this.#readNode(), this.#readBroker(), this.#readRules()]);
    const now = Date.now();
    if (this.alerts instanceof Alerts) this.alerts.record(metrics, this.#target(), now / 1000);
    const transports = Object.values(this.status?.transports ?? {});
    this.rates.record("traffic", sum(transports.map((it) => it.bytes_in + it.bytes_out)), now);
    this.rates.record("published", sum(this.topics.map((it) => it.published.messages)), now);
    this.rates.record("delivered", sum(this.topics.map((it) => it.delivered.messages)), now);
    for (const [scheme, it] of Object.entries(this.status?.transports ?? {})) {
      this.rates.record(`in ${scheme}://`, it.bytes_in, now);
      this.rates.record(`out ${scheme}://`, it.bytes_out, now);
    }
    for (const topic of this.topics) {
      this.rates.record(`in ${topic.topic}`, topic.published.messages, now);
      this.rates.record(`out ${topic.topic}`, topic.delivered.messages, now);
    }
    this.rates.forget(now);
  }

  /** Returns the labels by which alerts name this process. */
  #target() {
    return { job: "rumormill", instance: this.isNode ? label(this.status?.name ?? "", this.status?.node ?? "") : location.host };
  }

  async #readRules() {
    if (this.alerts !== null) return;
    const text = await getText("page/alerts.yml");
    try {
      this.alerts = new Alerts(parseRules(text));
    } catch (error) {
      this.alerts = error instanceof Error ? error : new Error(String(error));
    }
  }

  async #readNode() {
    if (!this.isNode) return;
    const [members, status] = await Promise.all([get("members"), get("status")]);
    this.status = /** @type {Status | null} */ (status);
    const own = view(/** @type {Member[]} */ (members ?? []));
    this.#others ??= /** @type {unknown[] | null} */ (await get("views")) ?? [];
    const others = await Promise.all(this.#others.map((_, index) => otherView(index)));
    this.views = [own, ...others.filter((it) => it !== null)];
  }

  async #readBroker() {
    if (!this.hasBroker) return;
    const topics = /** @type {Topic[] | null} */ (await get("topics"));
    this.hasBroker = topics !== null;
    this.topics = topics ?? [];
    this.conns = topics === null ? [] : /** @type {Conn[]} */ ((await get("conns")) ?? []);
  }
}

/** @param {number[]} values */
function sum(values) {
  return values.reduce((all, value) => all + value, 0);
}

/**
 * Returns the members as another node sees them, or null if it cannot be reached: it may be the one
 * that has failed.
 * @param {number} index
 * @returns {Promise<View | null>}
 */
async function otherView(index) {
  try {
    return view(/** @type {Member[]} */ (await get(`views/${index}`)));
  } catch {
    return null;
  }
}
