// Draws the members around this node: the farther out, the longer they take to answer.

import { missedBy, names, reachers } from "./attention.js";
import { label, millis } from "./format.js";
import { isLive, isSlow, medianRoundTrip } from "./model.js";
import { setAttribute, setText } from "./rows.js";

/** @import { Member, View } from "./model.js" */

/**
 * Where a member is drawn, and how.
 * @typedef {object} Place
 * @property {Member} member
 * @property {number} x
 * @property {number} y
 * @property {string} look
 * @property {string} text
 */

/** @typedef {{ from: Place | null, to: Place, look: string }} Line */

/**
 * Returns the places of all members but this node, which is in the middle.
 * @param {View[]} views
 * @returns {Place[]}
 */
export function places(views) {
  const own = views[0];
  if (own === undefined) return [];
  const members = [...own.members.values()].filter((member) => !member.self);
  const median = medianRoundTrip(members);
  const isSmall = members.length <= MAX_LABELS;
  return members.map((member, index) => {
    // A quarter turn back, so that the first one is on top.
    const angle = ((index + 0.5) / members.length) * 2 * Math.PI - Math.PI / 2;
    const scatter = isSmall ? 0 : ((index * 7) % 5) * 4 - 8;
    const radius = distance(member) + scatter;
    const isMissed = isLive(member) && 0 < missedBy(views, member.node).length;
    const look = [member.standing, isSlow(member, median) ? "slow" : "", isMissed ? "missed" : ""];
    return {
      member,
      x: CENTER + radius * Math.cos(angle),
      y: CENTER + radius * Math.sin(angle),
      look: look.filter((it) => it !== "").join(" "),
      text: isSmall || (isTrouble(member) && members.length <= 200) ? label(member.name, member.node) : "",
    };
  });
}

/**
 * Returns the lines: from this node to whom it reaches, and from other nodes to whom they miss.
 * @param {View[]} views
 * @param {Place[]} all
 * @returns {Line[]}
 */
export function lines(views, all) {
  const byNode = new Map(all.map((place) => [place.member.node, place]));
  const own = all.flatMap((to) => {
    const { member } = to;
    if (member.standing === "left") return [];
    if (member.through !== null) {
      const relay = byNode.get(member.through) ?? null;
      return [{ from: relay, to, look: "relayed" }];
    }
    if (isTrouble(member)) return [{ from: null, to, look: "broken" }];
    return member.reachable === true ? [{ from: null, to, look: "open" }] : [];
  });
  const others = all.filter((to) => to.member.standing !== "left").flatMap((to) => {
    // Only where the others see it in another way than this node.
    const [find, look] = isTrouble(to.member) ? [reachers, "open"] : [missedBy, "broken"];
    const from = find(views, to.member.node).map((node) => byNode.get(node));
    return from.flatMap((place) => (place === undefined ? [] : [{ from: place, to, look }]));
  });
  return [...own, ...others].slice(0, MAX_LINES);
}

/**
 * Draws the picture, by changing the elements that are there.
 * @param {Element} svg
 * @param {View[]} views
 * @returns {boolean} whether all of it is drawn; otherwise it has to be called again
 */
export function draw(svg, views) {
  const own = views[0];
  if (own === undefined) return true;
  if (svg.childElementCount === 0) svg.append(scale(), group("lines"), group("dots"), group("texts"));
  const [, lineGroup, dotGroup, textGroup] = svg.children;
  if (lineGroup === undefined || dotGroup === undefined || textGroup === undefined) return true;
  const all = places(views);
  const hasLines = fill(lineGroup, "line", lines(views, all), (element, { from, to, look }) => {
    setAttribute(element, "class", look);
    setAttribute(element, "x1", (from?.x ?? CENTER).toFixed(1));
    setAttribute(element, "y1", (from?.y ?? CENTER).toFixed(1));
    setAttribute(element, "x2", to.x.toFixed(1));
    setAttribute(element, "y2", to.y.toFixed(1));
  });
  const size = all.length <= MAX_LABELS ? 7 : all.length <= 200 ? 4 : 2.5;
  const hasDots = fill(dotGroup, "circle", all, (element, place) => {
    setAttribute(element, "class", place.look);
    setAttribute(element, "cx", place.x.toFixed(1));
    setAttribute(element, "cy", place.y.toFixed(1));
    setAttribute(element, "r", String(size));
  });
  const middle = { x: CENTER, y: CENTER, look: "own", text: names(own)(own.node) };
  const texts = [middle, ...all.filter((place) => place.text !== "")];
  fill(textGroup, "text", texts, (element, place) => {
    const isBelow = CENTER <= place.y;
    setAttribute(element, "class", place.look);
    setAttribute(element, "x", Math.min(Math.max(place.x, 40), 2 * CENTER - 40).toFixed(1));
    setAttribute(element, "y", (place.y + (isBelow ? 21 : -13)).toFixed(1));
    setText(element, place.text.length <= 18 ? place.text : `${place.text.slice(0, 17)}…`);
  });
  setAttribute(svg, "aria-label", describe(all.map((place) => place.member)));
  return hasLines && hasDots;
}

/**
 * Says in words what the picture shows.
 * @param {Member[]} members
 * @returns {string}
 */
export function describe(members) {
  const reached = members.filter((member) => isLive(member) && !isTrouble(member)).length;
  const median = medianRoundTrip(members);
  const time = median === null ? "" : `; half of them answer within ${millis(median)}`;
  return `${reached} of ${members.length} other members are alive and in reach${time}. The table of members has the details.`;
}

/**
 * @param {Member} member
 * @returns {boolean}
 */
function isTrouble(member) {
  return member.standing === "failed" || member.standing === "suspected" || (isLive(member) && member.reachable === false);
}

/**
 * @param {Member} member
 * @returns {number}
 */
function distance(member) {
  if (isTrouble(member) || member.standing === "left") return OUTSIDE;
  if (member.round_trip_seconds === null) return RINGS[1]?.radius ?? OUTSIDE;
  // From 0.1 ms to 1 s, each factor of ten takes the same space.
  const decades = Math.log10(Math.max(member.round_trip_seconds, 1e-4)) + 4;
  return INSIDE + (Math.min(decades, 4) / 4) * (EDGE - INSIDE);
}

/**
 * @returns {Element}
 */
function scale() {
  const parent = group("scale");
  for (const { radius, text } of RINGS) {
    const ring = create("circle");
    for (const [name, value] of Object.entries({ cx: CENTER, cy: CENTER, r: radius })) ring.setAttribute(name, String(value));
    const caption = create("text");
    caption.setAttribute("x", String(CENTER));
    caption.setAttribute("y", String(CENTER - radius - 3));
    caption.textContent = text;
    parent.append(ring, caption);
  }
  const middle = create("circle");
  for (const [name, value] of Object.entries({ cx: CENTER, cy: CENTER, r: 9, class: "own" })) middle.setAttribute(name, String(value));
  parent.append(middle);
  return parent;
}

/**
 * Makes an element for each item, many of them in several frames, and updates each.
 * @template T
 * @param {Element} parent
 * @param {string} name
 * @param {T[]} items
 * @param {(element: Element, item: T) => void} update
 * @returns {boolean} whether all items have an element
 */
function fill(parent, name, items, update) {
  while (items.length < parent.childElementCount) parent.lastElementChild?.remove();
  const ready = items.slice(0, parent.childElementCount + MAX_NEW_ELEMENTS);
  ready.forEach((item, index) => update(parent.children[index] ?? parent.appendChild(create(name)), item));
  return ready.length === items.length;
}

/**
 * @param {string} name
 * @returns {Element}
 */
function group(name) {
  const element = create("g");
  element.setAttribute("class", name);
  return element;
}

/**
 * @param {string} name
 * @returns {Element}
 */
function create(name) {
  return document.createElementNS("http://www.w3.org/2000/svg", name);
}

const CENTER = 240;
const INSIDE = 45;
const EDGE = 175;
const OUTSIDE = 212;
// Members that all have their name in the picture.
const MAX_LABELS = 40;
const MAX_LINES = 2000;
// Elements of a kind that are made in one frame.
const MAX_NEW_ELEMENTS = 200;
const RINGS = [
  { radius: INSIDE + (EDGE - INSIDE) / 4, text: "1 ms" },
  { radius: INSIDE + (EDGE - INSIDE) / 2, text: "10 ms" },
  { radius: INSIDE + ((EDGE - INSIDE) * 3) / 4, text: "100 ms" },
  { radius: EDGE, text: "1 s" },
];
