// What the page knows, and how it is read.

import { Alerts, parseRules } from "./alerts.js";
import { get, getText, mayOperate } from "./api.js";
import { label, plain } from "./format.js";
import { view } from "./model.js";
import { Rates } from "./rates.js";
import { OtherViews } from "./views.js";

/** @import { Conn, Member, Process, Status, Topic, View } from "./model.js" */

/** What the page knows of the node or broker. It is read again and again. */
export class State {
  /**
   * The members as this node sees them.
   * @type {View | null}
   */
  ownView = null;
  /**
   * Unknown before the first answer.
   * @type {OtherViews | null}
   */
  others = null;
  /** The address of the admin API. */
  address = "";
  /** Whether the token allows more than reading and the work of a service. */
  mayChange = false;
  /** @type {Status | null} */
  status = null;
  /** @type {Process | null} */
  process = null;
  /** @type {Topic[]} */
  topics = [];
  /** @type {Conn[]} */
  conns = [];
  /** The page of metrics, in the text format of Prometheus. */
  metrics = "";
  rates = new Rates();
  /**
   * The alert rules with their metrics, or why the rules cannot be used; unknown before the first answer.
   * @type {Alerts | Error | null}
   */
  alerts = null;
  hasBroker = false;
  /**
   * By topic, how many messages it had refused as full when it last had no backlog.
   * @type {Map<string, number>}
   */
  settledRefusals = new Map();

  /** The members as nodes see them, first as this node does. */
  get views() {
    return this.ownView === null ? [] : [this.ownView, ...(this.others?.views ?? [])];
  }

  /** Whether this is a node of a cluster, and no mere broker. */
  get isNode() {
    return this.process?.kind !== "broker";
  }

  /** Notes that nothing answers. */
  disconnected() {
    if (this.alerts instanceof Alerts) this.alerts.recordFailure(this.#target(), Date.now() / 1000);
  }

  /** Reads all of it but the other views. No answer of the process is kept, since a restart can go unnoticed. */
  async read() {
    this.process = /** @type {Process | null} */ (await get("process"));
    await this.#readServer();
    [this.metrics] = await Promise.all([getText("metrics"), this.#readNode(), this.#readBroker(), this.#readRights()]);
    const now = Date.now();
    if (this.alerts instanceof Alerts) this.alerts.record(this.metrics, this.#target(), now / 1000);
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
    return { job: "rumormill", instance: this.isNode ? label(this.status?.name ?? "", this.status?.node ?? "") : plain(this.address) };
  }

  /** Reads once what the server of the page knows. A node that serves it has no such paths as a dashboard. */
  async #readServer() {
    if (this.alerts !== null) return;
    const [address, others, text] = await Promise.all([get("address"), get("views"), getText("page/alerts.yml")]);
    this.address = /** @type {string | null} */ (address) ?? location.host;
    this.others = new OtherViews(/** @type {string[] | null} */ (others) ?? []);
    try {
      this.alerts = new Alerts(parseRules(text));
    } catch (error) {
      this.alerts = error instanceof Error ? error : new Error(String(error));
    }
  }

  async #readNode() {
    const [members, status] = this.isNode ? await Promise.all([get("members"), get("status")]) : [null, null];
    this.status = /** @type {Status | null} */ (status);
    this.ownView = members === null ? null : view(/** @type {Member[]} */ (members));
  }

  async #readRights() {
    this.mayChange = this.process?.read_only !== true && (await mayOperate());
  }

  async #readBroker() {
    const topics = /** @type {Topic[] | null} */ (await get("topics"));
    this.hasBroker = topics !== null;
    this.topics = topics ?? [];
    this.settledRefusals = new Map(this.topics.map(({ topic, queued, refused: { full = 0 } }) => {
      const settled = queued.messages === 0 ? full : (this.settledRefusals.get(topic) ?? 0);
      // A restart resets the counter.
      return [topic, settled <= full ? settled : 0];
    }));
    this.conns = topics === null ? [] : /** @type {Conn[]} */ ((await get("conns")) ?? []);
  }
}

/** @param {number[]} values */
function sum(values) {
  return values.reduce((all, value) => all + value, 0);
}
