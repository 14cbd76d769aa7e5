// Draws the members around this node: the farther out, the longer they take to answer.

import { missedBy, names, reachers } from "./attention.js";
import { label, millis } from "./format.js";
import { byName, isLive, isSlow, medianRoundTrip } from "./model.js";
import { setAttribute, setText } from "./rows.js";

/** @import { Member, View } from "./model.js" */

/**
 * Where a member is drawn, and how.
 * @typedef {object} Place
 * @property {Member} member
 * @property {number} x
 * @property {number} y
 * @property {string} look
 */

/** @typedef {{ from: Place | null, to: Place, look: string }} Line */
/** @typedef {{ x: number, y: number, text: string, look: string }} Label */
/** @typedef {{ x: number, y: number, width: number, height: number }} Box a rectangle around a point */

/**
 * The round-trip times of the innermost and of the outermost ring, as powers of ten.
 * @typedef {{ low: number, high: number }} Scale
 */

/**
 * Returns the scale that the round trips fill, so that a fast network uses the whole picture, too.
 * @param {Member[]} members
 * @returns {Scale}
 */
function scaleOf(members) {
  const times = members.flatMap((member) => (isLive(member) && !isTrouble(member) ? (member.round_trip_seconds ?? []) : []));
  const powers = (times.length === 0 ? [0.001] : times).map((time) => Math.log10(Math.max(time, 1e-5)));
  const high = Math.ceil(Math.max(...powers));
  return { low: Math.min(Math.floor(Math.min(...powers)), high - 1), high };
}

/**
 * Returns the places of members, clockwise by name. The top is left free for the times of the rings.
 * @param {Member[]} members
 * @param {Scale} scale
 * @returns {Place[]}
 */
function places(members, scale) {
  const median = medianRoundTrip(members);
  return members.toSorted(byName).map((member, index) => {
    const angle = GAP + ((index + 0.5) / members.length) * (2 * Math.PI - 2 * GAP) - Math.PI / 2;
    // In a large cluster most members have no connection, and so no time. They get a band of their own.
    const time = member.round_trip_seconds;
    const unmeasured = members.length <= MAX_LABELS ? distance(median, scale) : UNMEASURED + ((index % 4) - 1.5) * 4;
    const radius = isTrouble(member) || member.standing === "left" ? OUTSIDE : time === null ? unmeasured : distance(time, scale);
    const look = member.standing === "alive" && isSlow(member, median) ? "slow" : member.standing;
    return { member, x: radius * Math.cos(angle), y: radius * Math.sin(angle), look };
  });
}

/**
 * Returns the names that find room beside their members without covering anything, the most urgent first.
 * @param {Place[]} all
 * @param {Label[]} fixed labels that are drawn in any case
 * @param {number} fontSize
 * @param {string[]} allNames
 * @returns {Label[]}
 */
function labels(all, fixed, fontSize, allNames) {
  const boxOf = (/** @type {Label} */ it) => ({ x: it.x, y: it.y, width: it.text.length * fontSize * 0.62, height: fontSize + 2 });
  const isNotable = (/** @type {Place} */ place) => isTrouble(place.member) || place.look === "slow";
  const named = [...all.filter(isNotable), ...(all.length <= MAX_LABELS ? all.filter((place) => !isNotable(place)) : [])].slice(0, MAX_LABELS);
  const size = 2 * dotSize(all.length);
  const taken = [...fixed.map(boxOf), ...named.map(({ x, y }) => ({ x, y, width: size, height: size }))];
  return named.flatMap(({ member, x, y, look }) => {
    const text = shortened(label(member.name, member.node), allNames);
    const { width, height } = boxOf({ x, y, text, look });
    const [across, down] = [Math.sign(x || 1) * ((width + size) / 2 + 4), Math.sign(y || 1) * ((height + size) / 2 + 2)];
    // Away from the middle if there is room.
    const steps = Math.abs(y) < Math.abs(x) ? [[across, 0], [0, down], [0, -down], [-across, 0]] : [[0, down], [across, 0], [-across, 0], [0, -down]];
    const inside = (/** @type {number} */ at) => Math.min(Math.max(at, (width - WIDTH) / 2), (WIDTH - width) / 2);
    const boxes = steps.map(([dx = 0, dy = 0]) => ({ x: inside(x + dx), y: y + dy, width, height }));
    const free = boxes.find((box) => Math.abs(box.y) + height / 2 <= HEIGHT / 2 && !taken.some((other) => overlap(box, other)));
    if (free === undefined) return [];
    taken.push(free);
    return [{ x: free.x, y: free.y, text, look }];
  });
}

/**
 * @param {Box} a
 * @param {Box} b
 */
function overlap(a, b) {
  return 2 * Math.abs(a.x - b.x) < a.width + b.width && 2 * Math.abs(a.y - b.y) < a.height + b.height;
}

/**
 * Returns the lines: from this node to the members that it reaches or misses, and where other nodes differ.
 * @param {View[]} views
 * @param {Place[]} all
 * @returns {Line[]}
 */
function lines(views, all) {
  const byNode = new Map(all.map((place) => [place.member.node, place]));
  const own = all.flatMap((to) => {
    const { member } = to;
    if (member.standing === "left") return [];
    if (member.through !== null) {
      const relay = byNode.get(member.through) ?? null;
      return [{ from: relay, to, look: "relayed" }];
    }
    if (isTrouble(member) && (all.length <= MAX_SPOKES || isLive(member))) return [{ from: null, to, look: "broken" }];
    return member.reachable === true && all.length <= MAX_SPOKES ? [{ from: null, to, look: "open" }] : [];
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
  if (svg.childElementCount === 0) svg.append(group("scale"), group("lines"), group("dots"), group("texts"));
  const [ringGroup, lineGroup, dotGroup, textGroup] = svg.children;
  if (ringGroup === undefined || lineGroup === undefined || dotGroup === undefined || textGroup === undefined) return true;
  const members = [...own.members.values()].filter((member) => !member.self && member.standing !== "replaced");
  const scale = scaleOf(members);
  const all = places(members, scale);
  const rings = Array.from({ length: scale.high - scale.low + 1 }, (_, index) => 10 ** (scale.low + index));
  fill(ringGroup, "circle", rings, (element, time) => setAttribute(element, "r", distance(time, scale).toFixed(1)));
  const hasLines = fill(lineGroup, "line", lines(views, all), (element, { from, to, look }) => {
    setAttribute(element, "class", look);
    setAttribute(element, "x1", (from?.x ?? 0).toFixed(1));
    setAttribute(element, "y1", (from?.y ?? 0).toFixed(1));
    setAttribute(element, "x2", to.x.toFixed(1));
    setAttribute(element, "y2", to.y.toFixed(1));
  });
  const hasDots = fill(dotGroup, "path", [{ x: 0, y: 0, look: "own" }, ...all], (element, place) => {
    setAttribute(element, "class", place.look);
    setAttribute(element, "d", outline(place, place.look === "own" ? 9 : Math.max(dotSize(all.length), place.look === "alive" ? 0 : 4)));
  });
  const fixed = rings.map((time) => ({ x: 0, y: -distance(time, scale), text: millis(time).replace(".0 ", " "), look: "ring" }));
  const allNames = [...own.members.values()].map((member) => label(member.name, member.node));
  fixed.push({ x: 0, y: 20, text: shortened(names(own)(own.node), allNames), look: "own" });
  if (MAX_LABELS < members.length && members.some((member) => member.standing === "alive" && member.round_trip_seconds === null)) {
    fixed.push({ x: 0, y: -UNMEASURED, text: "unknown", look: "ring" });
  }
  fill(textGroup, "text", [...fixed, ...labels(all, fixed, matchMedia(NARROW).matches ? 16 : 13, allNames)], (element, { x, y, text, look }) => {
    setAttribute(element, "class", look);
    setAttribute(element, "x", x.toFixed(1));
    setAttribute(element, "y", y.toFixed(1));
    setText(element, text);
  });
  setAttribute(svg, "aria-label", describe(members));
  return hasLines && hasDots;
}

/**
 * Returns the path of a mark. States differ in form, too, for readers who see no colours.
 * @param {{ x: number, y: number, look: string }} place
 * @param {number} size half of its width
 * @returns {string}
 */
function outline({ x, y, look }, size) {
  const start = `M${x.toFixed(1)} ${y.toFixed(1)}`;
  const [half, corner] = [size * 0.9, size * 1.25];
  if (look === "failed") return `${start}m${-half} ${-half}h${2 * half}v${2 * half}h${-2 * half}z`;
  if (look === "suspected") return `${start}m0 ${-corner}l${corner} ${corner}l${-corner} ${corner}l${-corner} ${-corner}z`;
  return `${start}m${-size} 0a${size} ${size} 0 1 0 ${2 * size} 0a${size} ${size} 0 1 0 ${-2 * size} 0z`;
}

/** @param {number} members */
function dotSize(members) {
  return members <= MAX_LABELS ? 7 : members <= MAX_SPOKES ? 4.5 : 2;
}

/**
 * Returns the shortest form of a long name that fits no other name. Hosts differ at their start, and pods
 * at their end or, if they have a domain, in the middle.
 * @param {string} name
 * @param {string[]} allNames
 * @returns {string}
 */
function shortened(name, allNames) {
  const others = allNames.filter((other) => other !== name);
  const characters = [...name];
  for (let length = LABEL_LENGTH; length < characters.length; length += LABEL_LENGTH / 2) {
    const form = shortForms(characters, length).find((parts) => !others.some((other) => fits(parts, other)));
    if (form !== undefined) return form.join("…");
  }
  return name;
}

/**
 * Returns the forms of a name that have this length, the best first. Each lists what stays between its ellipses.
 * @param {string[]} characters
 * @param {number} length
 * @returns {string[][]}
 */
function shortForms(characters, length) {
  const part = (/** @type {number} */ from, /** @type {number} */ to = Infinity) => characters.slice(from, to).join("");
  const start = [part(0, length - 1), ""];
  const ends = [part(0, length / 2 - 1), part(-length / 2)];
  // A part that ended within a number would pass for another number.
  const middles = characters.flatMap((character, at) => (at > length - 2 && /[-._]/.test(character) ? [["", part(at - length + 2, at), ""]] : []));
  const dot = characters.indexOf(".");
  if (dot === -1) return [ends, start, ...middles];
  const hostEnds = [part(0, length / 2 - 2), part(dot - length / 2, dot), ""];
  return [dot < length ? start : hostEnds, ends, ...middles];
}

/**
 * Whether a short form could stand for this name.
 * @param {string[]} parts
 * @param {string} name
 * @returns {boolean}
 */
function fits(parts, name) {
  return name.startsWith(parts[0] ?? "") && name.endsWith(parts.at(-1) ?? "") && parts.every((part) => name.includes(part));
}

/**
 * Says in words what the picture shows.
 * @param {Member[]} members
 * @returns {string}
 */
function describe(members) {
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
 * Returns the radius for a round-trip time. Each factor of ten takes the same space.
 * @param {number | null} seconds
 * @param {Scale} scale
 * @returns {number}
 */
function distance(seconds, { low, high }) {
  const share = seconds === null ? 0.5 : (Math.log10(Math.max(seconds, 1e-5)) - low) / (high - low);
  return INSIDE + Math.min(Math.max(share, 0), 1) * (EDGE - INSIDE);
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

// The size of the picture, whose middle is at zero, and radii within it.
const WIDTH = 520;
const HEIGHT = 440;
const INSIDE = 80;
const EDGE = 160;
const UNMEASURED = 175;
const OUTSIDE = 194;
// The angle on each side of the top that has no members.
const GAP = 0.2;
// The screens for which style.css has larger labels.
const NARROW = "(max-width: 860px)";
// The characters of a label, unless it needs more to differ from the other names.
const LABEL_LENGTH = 16;
// Members that all have their name in the picture, and a line from this node.
const MAX_LABELS = 24;
const MAX_SPOKES = 100;
const MAX_LINES = 2000;
// Elements of a kind that are made in one frame.
const MAX_NEW_ELEMENTS = 200;
