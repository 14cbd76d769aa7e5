// Shows rows by changing the text of those that are there, which costs little and keeps the focus.

import { update } from "./elements.js";
import { showHistory } from "./rates.js";

/**
 * A cell: its text, how it looks, and the whole text if the cell may be cut.
 * @typedef {object} Cell
 * @property {string} text
 * @property {string} [look]
 * @property {string} [title]
 * @property {number[]} [history] the last rates, if the text is one
 * @property {string} [action] what a button in the cell does
 */

/**
 * @typedef {object} Row
 * @property {string} key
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
  while (rows.length < body.children.length) body.lastElementChild?.remove();
  const ready = rows.slice(0, body.children.length + MAX_NEW_ROWS);
  // This also replaces the rest of rows that are out of date.
  const isDone = ready.length === rows.length;
  update(`rows of ${body.id}`, () => void (isDone || showRows(body, rows)));
  ready.forEach((row, index) => {
    const element = body.children[index] ?? body.appendChild(newRow(row.cells.length));
    setAttribute(element, "class", row.look);
    setAttribute(element, "data-key", row.key);
    row.cells.forEach((cell, at) => {
      const target = element.children[at];
      if (target !== undefined) showCell(target, cell);
    });
  });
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
    setText(text ?? replaceContent(element, document.createElement("bdi")), cell.text);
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
 * @param {Element} element
 * @param {Element} content
 * @returns {Element}
 */
function replaceContent(element, content) {
  element.replaceChildren(content);
  return content;
}

/**
 * @param {number} cells
 * @returns {Element}
 */
function newRow(cells) {
  const row = document.createElement("tr");
  for (let index = 0; index < cells; index += 1) {
    const cell = document.createElement(index === 0 ? "th" : "td");
    if (index === 0) cell.setAttribute("scope", "row");
    row.append(cell);
  }
  return row;
}

// Rows that are made in one frame.
const MAX_NEW_ROWS = 20;
