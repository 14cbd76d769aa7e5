// Keeps the keyboard focus in its place while the page changes around it.

/**
 * The element that has the focus, or gets it back when a dialog closes, and then its ancestors.
 * @type {HTMLElement[]}
 */
let path = [];

/**
 * Returns the element of the page that has the focus, or gets it back when a dialog closes.
 * @returns {HTMLElement | undefined}
 */
export function focused() {
  return path[0];
}

/**
 * If the focused element was removed or hidden, moves the focus to what contained it. That is never a
 * button, so a key that was meant for the former element does nothing.
 */
export function restoreFocus() {
  const element = focused();
  if (element === undefined || document.querySelector("dialog[open]") !== null) return;
  if (isShown(element)) {
    // The operator has clicked beside it.
    if (document.activeElement !== element) path = [];
    return;
  }
  const container = path.find(isShown);
  if (container === undefined) return;
  if (!container.hasAttribute("tabindex")) container.tabIndex = -1;
  container.focus({ preventScroll: true });
}

/**
 * @param {HTMLElement} element
 * @returns {boolean}
 */
function isShown(element) {
  return element.isConnected && element.closest("[hidden]") === null;
}

document.addEventListener("focusin", (event) => {
  const elements = event.composedPath().filter((target) => target instanceof HTMLElement);
  if (!elements.some((element) => element instanceof HTMLDialogElement)) path = elements;
});
// This event does not bubble.
document.addEventListener("close", restoreFocus, { capture: true });
