// Finds the elements of the page, and updates them without blocking it.

import { restoreFocus } from "./focus.js";

/**
 * Returns the element with this id. The page has it.
 * @template {HTMLElement} [T=HTMLElement]
 * @param {string} id
 * @param {new () => T} [type]
 * @returns {T}
 */
export function byId(id, type) {
  const element = document.getElementById(id);
  if (!(element instanceof (type ?? HTMLElement))) throw new Error(`the page lacks #${id}`);
  return /** @type {T} */ (element);
}

/** @type {Map<string, () => void>} */
const updates = new Map();
let isScheduled = false;

/**
 * Updates a part of the page in one of the next frames. A later update of the same part replaces one
 * that waits.
 * @param {string} part
 * @param {() => void} run
 */
export function update(part, run) {
  updates.set(part, run);
  if (isScheduled) return;
  isScheduled = true;
  // A page in the background gets no frames, and has nothing to show.
  requestAnimationFrame(runUpdates);
}

/** Runs updates until the frame has no time left. */
function runUpdates() {
  const start = performance.now();
  for (const [part, run] of updates) {
    updates.delete(part);
    run();
    if (MAX_FRAME_MS < performance.now() - start) break;
  }
  restoreFocus();
  isScheduled = 0 < updates.size;
  if (isScheduled) requestAnimationFrame(runUpdates);
}

const MAX_FRAME_MS = 8;
