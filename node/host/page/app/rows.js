// Shows rows by changing the text of those that are there, which costs little.

import { showWhole } from "./dialogs.js";
import { update } from "./elements.js";
import { focused } from "./focus.js";
import { cut } from "./format.js";
import { showHistory } from "./rates.js";

/**
 * A cell. Of a long text it shows the start, and a button for all of it.
 * @typedef {object} Cell
 * @property {string} text
 * @property {string} [look]
 * @property {string} [title] what the pointer reveals
 * @property {() => string | Promise<string>} [whole] returns the text as that button shows it, if that differs
 * @property {number[]} [history] the last rates, if the text is one
 * @property {string} [action] what a button in the cell does
 */

/**
 * @typedef {object} Row
 * @property {string} key what the row is about; the focus stays with it
 * @property {string} [look]
 * @property {Cell[]} cells
 */

/**
 * Sets the text of an element, if it differs.
 * @param {Element} element
 * @param {string} text
 */
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/**
 * Sets or removes an attribute, if it differs.
 * @param {Element} element
 * @param {string} name
 * @param {string | undefined} value
 */
export function setAttribute(element, name, value) {
  if (value === undefined || value === "") {
    if (element.hasAttribute(name)) element.removeAttribute(name);
  } else if (element.getAttribute(name) !== value) {
    element.setAttribute(name, value);
  }
}

/**
 * Shows rows in the body of a table. The first cell of each is its heading. Many new rows are made in
 * several frames.
 * @param {Element} body
 * @param {Row[]} rows
 */
export function showRows(body, rows) {
  moveFocusedRow(body, rows);
  while (rows.length < body.children.length) body.lastElementChild?.remove();
  const ready = rows.slice(0, body.children.length + MAX_NEW_ROWS);
  // This also replaces the rest of rows that are out of date.
  const isDone = ready.length === rows.length;
  update(`rows of ${body.id}`, () => void (isDone || showRows(body, rows)));
  ready.forEach((row, index) => {
    const element = body.children[index] ?? body.appendChild(newRow(body));
    setAttribute(element, "class", row.look);
    setAttribute(element, "data-key", row.key);
    row.cells.forEach((cell, at) => {
      const target = element.children[at];
      if (target !== undefined) showCell(target, cell);
    });
  });
}

/**
 * Brings the row that has the focus to the place of its key. The other rows move around it, since an
 * element that is moved loses the focus.
 * @param {Element} body
 * @param {Row[]} rows
 */
function moveFocusedRow(body, rows) {
  const element = focused();
  const row = element?.closest("tr");
  if (row?.parentElement !== body) return;
  const to = rows.findIndex(({ key }) => key === row.dataset.key);
  if (to === -1) {
    // The row is about to show something else, on which its button must not act.
    if (element instanceof HTMLButtonElement) element.remove();
    return;
  }
  const all = [...body.children];
  const from = all.indexOf(row);
  body.append(...all.slice(to, from));
  for (let index = from + 1; index <= to; index += 1) row.before(all[index] ?? newRow(body));
}

/**
 * @param {Element} element
 * @param {Cell} cell
 */
function showCell(element, cell) {
  setAttribute(element, "class", cell.look);
  setAttribute(element, "title", cell.title);
  if (cell.action === undefined) {
    // The text of other nodes may run from right to left, and must not move what stands beside it.
    const text = element.firstElementChild?.localName === "bdi" ? element.firstElementChild : null;
    const start = startOf(cell.text);
    setText(text ?? replaceContent(element, document.createElement("bdi")), start);
    offerWhole(element, start === cell.text ? undefined : (cell.whole ?? (() => cell.text)));
    if (cell.history !== undefined) showHistory(element, cell.history);
    return;
  }
  const known = element.firstElementChild?.localName === "button" ? element.firstElementChild : null;
  const button = known ?? replaceContent(element, document.createElement("button"));
  setAttribute(button, "type", "button");
  setAttribute(button, "data-action", cell.action);
  setText(button, cell.text);
}

/**
 * Returns as much of a text as a cell shows.
 * @param {string} text
 * @returns {string}
 */
function startOf(text) {
  const lines = text.trimEnd().split("\n", MAX_LINES + 1);
  const linesLength = lines.length > MAX_LINES ? lines.slice(0, MAX_LINES).join("\n").length : Infinity;
  return cut(text, Math.min(linesLength, MAX_CHARACTERS));
}

/**
 * Adds or removes the button that shows the whole text of a cell. It opens a dialog, in which the text
 * stays while the table changes.
 * @param {Element} element
 * @param {Cell["whole"]} whole
 */
function offerWhole(element, whole) {
  const known = element.lastElementChild instanceof HTMLButtonElement ? element.lastElementChild : null;
  if (whole === undefined) {
    known?.remove();
    return;
  }
  const button = known ?? element.appendChild(document.createElement("button"));
  setAttribute(button, "type", "button");
  setText(button, "Show all");
  button.onclick = async () => {
    const heading = element.parentElement?.firstElementChild;
    const column = element.getAttribute("data-column");
    const title = element === heading ? `${column}` : `${heading?.firstElementChild?.textContent}: ${column}`;
    const text = whole();
    button.style.cursor = "progress";
    showWhole(title, typeof text === "string" ? text : await text);
    button.style.cursor = "";
  };
}

/**
 * @param {Element} element
 * @param {Element} content
 * @returns {Element}
 */
function replaceContent(element, content) {
  element.replaceChildren(content);
  return content;
}

/**
 * Returns a row whose cells know their columns, since a narrow screen shows no head.
 * @param {Element} body
 * @returns {Element}
 */
function newRow(body) {
  const row = document.createElement("tr");
  for (const column of body.closest("table")?.tHead?.rows[0]?.cells ?? []) {
    const cell = document.createElement(column.cellIndex === 0 ? "th" : "td");
    if (column.cellIndex === 0) cell.setAttribute("scope", "row");
    cell.dataset["column"] = column.textContent;
    row.append(cell);
  }
  return row;
}

// Rows that are made in one frame.
const MAX_NEW_ROWS = 20;
// What a cell shows of a long text.
const MAX_CHARACTERS = 240;
const MAX_LINES = 4;
