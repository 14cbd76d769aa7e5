// Asks before anything is changed, and for the token. Shows outcomes and long texts.

import { setToken, tokenProblem } from "./api.js";
import { byId } from "./elements.js";

/**
 * Asks the operator whether to do something that cannot be undone. The safe answer has the focus.
 * @param {{ title: string, text: string, yes: string }} question
 * @returns {Promise<boolean>}
 */
export function confirmed({ title, text, yes }) {
  const dialog = byId("confirm", HTMLDialogElement);
  byId("confirm-title").textContent = title;
  byId("confirm-text").textContent = text;
  byId("confirm-yes").textContent = yes;
  return new Promise((resolve) => {
    byId("confirm-yes").onclick = () => dialog.close("yes");
    byId("confirm-no").onclick = () => dialog.close("no");
    dialog.returnValue = "";
    dialog.onclose = () => resolve(dialog.returnValue === "yes");
    dialog.showModal();
    byId("confirm-no").focus();
  });
}

/**
 * Shows the outcome of a change.
 * @param {string} title
 * @param {string} text
 */
export function tell(title, text) {
  const dialog = byId("confirm", HTMLDialogElement);
  byId("confirm-title").textContent = title;
  byId("confirm-text").textContent = text;
  byId("confirm-yes").hidden = true;
  byId("confirm-no").textContent = "Close";
  byId("confirm-no").onclick = () => dialog.close();
  dialog.onclose = () => {
    byId("confirm-yes").hidden = false;
    byId("confirm-no").textContent = "Cancel";
  };
  dialog.showModal();
}

/**
 * Shows a text that is too long for its cell.
 * @param {string} title
 * @param {string} text
 */
export function showWhole(title, text) {
  const dialog = byId("whole", HTMLDialogElement);
  byId("whole-title").textContent = title;
  byId("whole-text").textContent = text;
  byId("whole-close").onclick = () => dialog.close();
  dialog.showModal();
  byId("whole-text").scrollTop = 0;
}

/**
 * Waits until the operator has entered a token. If the dialog is closed, a button opens it again.
 * @param {string} problem
 * @param {boolean} hasData whether there is something to see behind the dialog
 * @returns {Promise<void>}
 */
export function askForToken(problem, hasData) {
  return new Promise((resolve) => {
    const dialog = byId("login", HTMLDialogElement);
    const input = byId("login-token", HTMLInputElement);
    byId("login-problem").textContent = problem;
    const open = () => {
      dialog.returnValue = "";
      dialog.showModal();
    };
    // On an empty page, only its buttons close it. Browsers let a page refuse only one Escape in a row.
    dialog.oncancel = (event) => {
      if (!hasData) event.preventDefault();
    };
    dialog.onclose = () => {
      if (!hasData && dialog.returnValue === "" && !dialog.open) open();
    };
    byId("login-close").onclick = () => dialog.close("close");
    byId("login-open").onclick = open;
    byId("login-open").hidden = false;
    byId("login-form").onsubmit = (event) => {
      event.preventDefault();
      const token = input.value.trim();
      const wrong = tokenProblem(token);
      input.value = "";
      if (wrong !== null) {
        byId("login-problem").textContent = wrong;
        input.focus();
        return;
      }
      setToken(token);
      dialog.close("enter");
      byId("login-open").hidden = true;
      resolve();
    };
    open();
  });
}
