// The members as the other nodes of `rumormill dashboard --view` see them.

import { Refused, get } from "./api.js";
import { view } from "./model.js";

/** @import { Member, View } from "./model.js" */

/**
 * @typedef {object} OtherNode
 * @property {string} address that of its admin API
 * @property {string} path
 * @property {string | null} node its id, once it has answered
 * @property {View | null} view
 * @property {string | null} problem why the last read has failed
 */

/**
 * Reads the views beside the rest of the page, since their nodes may be the ones that hang.
 *
 * A browser opens only six connections to a server. So the nodes that answer are read one by one, and so are
 * those that do not.
 */
export class OtherViews {
  /** @type {OtherNode[]} */
  #nodes;
  #isReading = { answering: false, failing: false };

  /** @param {string[]} addresses */
  constructor(addresses) {
    this.#nodes = addresses.map((address, index) => ({ address, path: `views/${index}`, node: null, view: null, problem: null }));
  }

  /** The views of the nodes that answer. */
  get views() {
    return this.#nodes.flatMap((it) => it.view ?? []);
  }

  /** The nodes that do not. */
  get failing() {
    return this.#nodes.filter((it) => it.problem !== null);
  }

  /**
   * Begins to read the views again, unless that is under way.
   * @param {() => void} changed is called after each one
   */
  refresh(changed) {
    void this.#readGroup("answering", this.#nodes.filter((it) => it.problem === null), changed);
    void this.#readGroup("failing", this.failing, changed);
  }

  /**
   * @param {"answering" | "failing"} group
   * @param {OtherNode[]} nodes
   * @param {() => void} changed
   */
  async #readGroup(group, nodes, changed) {
    if (this.#isReading[group]) return;
    this.#isReading[group] = true;
    for (const other of nodes) {
      await read(other);
      changed();
    }
    this.#isReading[group] = false;
  }
}

/** @param {OtherNode} other */
async function read(other) {
  try {
    const members = /** @type {Member[] | null} */ (await get(other.path, VIEW_TIMEOUT));
    other.view = members === null ? null : view(members);
    other.node = other.view?.node ?? null;
    other.problem = members === null ? "it is a broker, and no node of a cluster" : null;
  } catch (error) {
    other.view = null;
    other.problem = error instanceof Refused ? error.message : "it does not answer";
  }
}

// For so long, the page may show the last view of a node that hangs.
const VIEW_TIMEOUT = 5000;
