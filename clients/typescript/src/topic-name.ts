// The names of topics, and patterns that cover many of them.

/** Checks the name of a topic or a group, or a pattern. Throws a `TypeError`. */
export function checkName(name: string): void {
  const problem = problemOf(name);
  if (problem) {
    throw new TypeError(`${shown(name)} is no name of a topic: ${problem}`);
  }
}

/** Checks the name of a topic that can get messages. Throws a `TypeError`. */
export function checkTopicName(name: string): void {
  checkName(name);
  if (isPattern(name)) {
    throw new TypeError(`${shown(name)} is a pattern, and a message goes to one topic`);
  }
}

/** Returns two names as frames have them: a topic with its topic for replies, or with a group. Throws a `TypeError`. */
export function joinNames(topic: string, other: string): string {
  const joined = `${topic} ${other}`;
  if (isTooLong(joined)) {
    throw new TypeError(`${shown(topic)} and ${shown(other)} have more than ${MAX_TOPIC_LENGTH - 1} bytes together`);
  }
  return joined;
}

export const isPattern = (name: string): boolean => /(^|\.)[*>](\.|$)/.test(name);

/** The length of the longest name, in bytes. */
export const MAX_TOPIC_LENGTH = 255;

function problemOf(name: string): string | undefined {
  if (typeof name !== "string" || name === "") {
    return "it is empty, or no string";
  }
  if (isTooLong(name)) {
    return `it is longer than ${MAX_TOPIC_LENGTH} bytes`;
  }
  if (/[\p{White_Space}\p{Cc}\p{Cs}]/u.test(name)) {
    return "it may hold no white space and no control characters";
  }
  if (/^\.|\.\.|\.$/.test(name) && !/^[A-Za-z0-9][A-Za-z0-9._/-]*$/.test(name)) {
    return "between two dots, and at its ends, there must be something";
  }
  return /(^|\.)>\./.test(name) ? "'>' must be the last level" : undefined;
}

/** A unit of a string has at most three bytes, so short names need not be encoded. */
const isTooLong = (name: string): boolean =>
  3 * name.length > MAX_TOPIC_LENGTH && new TextEncoder().encode(name).length > MAX_TOPIC_LENGTH;

const shown = (name: string): string => JSON.stringify(String(name).slice(0, MAX_TOPIC_LENGTH));
