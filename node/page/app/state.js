// What the page knows, and how it is read.

import { get } from "./api.js";
import { view } from "./model.js";
import { Rates } from "./tables.js";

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

  /** Forgets what only a restart changes. */
  reconnected() {
    this.hasBroker = true;
    this.#others = null;
  }

  /** Reads all of it. */
  async read() {
    this.process = /** @type {Process | null} */ (await get("process"));
    await Promise.all([this.#readNode(), this.#readBroker()]);
    const now = Date.now();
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
