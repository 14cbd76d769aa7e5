// "Needs attention" applies each rule of deploy/alerts.yml. These tests need no browser.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Alerts, parseRules } from "../app/alerts.js";
import { problems } from "../app/attention.js";
import { view } from "../app/model.js";
import { compile } from "../app/promql.js";
import { member } from "./mock.js";

/** @import { Rule } from "../app/alerts.js" */
/** @import { Member, Process, Status } from "../app/model.js" */

const FILE = readFileSync(new URL("../../../../deploy/alerts.yml", import.meta.url), "utf8");
const TARGET = { job: "rumormill", instance: "alice" };
const NOW = 1_800_000_000;

/**
 * Returns whether the page lists a rule for these values of the series that it reads.
 * @param {Rule} rule
 * @param {number[]} values
 */
function isListed(rule, values) {
  const lines = rule.selectors.map(({ name, matchers }, index) => {
    const labels = matchers.filter((it) => it.operator.startsWith("=")).map((it) => `${it.label}="${it.text.split("|")[0]}"`);
    return `${name}{${labels.join(",")}} ${values[index]}`;
  });
  const alerts = new Alerts([rule]);
  alerts.record(lines.join("\n"), TARGET, NOW);
  const listed = problems({ views: [], status: null, process: null, topics: [], alerts });
  return listed.some((problem) => problem.rule === rule.name);
}

/**
 * @param {number} length
 * @returns {number[][]}
 */
function combinations(length) {
  const values = [0, 1, 1000, NOW - 60, NOW + 60, 2 * NOW];
  return length === 0 ? [[]] : combinations(length - 1).flatMap((rest) => values.map((value) => [value, ...rest]));
}

test("the page has the rules of deploy/alerts.yml, and each of them can need attention", () => {
  const served = readFileSync(new URL("../app/alerts.yml", import.meta.url), "utf8");
  assert.ok(served === FILE, "node/host/page/app/alerts.yml has to be a copy of deploy/alerts.yml");
  // This throws with the name of a rule, and with what promql.js or alerts.js lacks for it.
  const rules = parseRules(FILE);
  assert.equal(rules.length, FILE.match(/\balert:/g)?.length, "each rule has to begin with `- alert: NAME`");
  for (const rule of rules) {
    const outcomes = new Set(combinations(rule.selectors.length).map((values) => isListed(rule, values)));
    const hint = "add a value that it tells apart to `values` in combinations() of this file";
    assert.deepEqual(outcomes, new Set([true, false]), `the page lists ${rule.name} always or never; ${hint}`);
  }
});

test("a rule that the page cannot apply is named with what is missing", () => {
  const rule = (/** @type {string} */ expr, summary = "a") => `- alert: New\n  expr: ${expr}\n  severity: warning\n  summary: "${summary}"\n  description: b\n`;
  assert.throws(() => parseRules(rule("deriv(a[1m]) > 0")), /the rule New .* node\/host\/page\/app\/promql\.js does not know 'deriv\(\)'/);
  assert.throws(() => parseRules(rule("a offset 5m")), /does not know 'offset'/);
  assert.throws(() => parseRules(rule("a", "{{ $value | title }}")), /FORMATS in node\/host\/page\/app\/alerts\.js lacks '\$value \| title'/);
  assert.throws(() => parseRules(rule("|\n    a")), /needs `expr:` with its value in the same line/);
});

test("a loss needs attention until the page has seen none for the range of its rule", () => {
  const alerts = new Alerts(parseRules(FILE));
  const texts = (/** @type {number} */ minutes, /** @type {number} */ dropped) => {
    alerts.record(`rumormill_topic_dropped_total{topic="a\\"b",reason="oldest"} ${dropped}\n`, TARGET, NOW + 60 * minutes);
    return alerts.firing().map((alert) => alert.text);
  };
  const start = 'Subscribers of a"b at alice miss messages:';
  assert.deepEqual(texts(0, 34_000), [`${start} 34,000 since it started.`]);
  assert.deepEqual(texts(10, 34_000), []);
  assert.deepEqual(texts(11, 34_005), [`${start} 5 in 11 min.`]);
  assert.deepEqual(texts(12, 2), [`${start} 2 in 12 min.`], "the process has started again");
});

test("dropped probes count only while a member is out of reach, which then explains them", () => {
  const alerts = new Alerts(parseRules(FILE));
  const dropped = 'rumormill_messages_dropped_total{class="control",reason="unreachable"} 19\n';
  const listed = (/** @type {Member[]} */ members) => {
    const all = problems({ views: [view(members)], status: null, process: null, topics: [], alerts });
    return all.map((problem) => `${problem.level}: ${problem.text}`);
  };
  alerts.record(`${dropped}rumormill_members_unreachable{routes="all"} 0\n`, TARGET, NOW);
  assert.deepEqual(listed([member(0)]), []);
  alerts.record(`${dropped}rumormill_members_unreachable{routes="all"} 1\n`, TARGET, NOW);
  assert.deepEqual(listed([member(0)]), ["warn: alice drops messages to a member that it cannot reach: 19 since it started."]);
  assert.deepEqual(listed([member(0), member(1, { standing: "failed" })]), ["bad: member-1 failed 1 h ago."]);
});

test("a degraded member is listed once, by its name", () => {
  const alerts = new Alerts(parseRules(FILE));
  alerts.record("rumormill_members_degraded 1\n", TARGET, NOW);
  const views = [view([member(0), member(1, { standing: "suspected", readiness: "degraded" })])];
  const listed = problems({ views, status: null, process: null, topics: [], alerts });
  assert.deepEqual(listed.map((problem) => problem.text), ["member-1 is degraded: it loses most of its traffic, or stalls again and again."]);
});

test("a recent stall or drop of the node is listed with its reason", () => {
  const incidents = [{ what: "stalled", reason: "long ago", age_seconds: 3600 }, { what: "dropped", reason: "it could not be reached", age_seconds: 60 }];
  const status = { node: "", name: "", cluster: "", transports: {}, messages: {}, rumors_lost: 0, incidents };
  const listed = problems({ views: [view([member(0)])], status, process: null, topics: [], alerts: null });
  assert.deepEqual(listed.map((problem) => problem.advice), ["it could not be reached"]);
});

test("an expired ticket, a lost hub and a source of addresses are listed with their reasons", () => {
  const alerts = new Alerts(parseRules(FILE));
  alerts.record(`rumormill_ticket_expiry_timestamp_seconds ${NOW - 300}\nrumormill_uplink_configured 1\nrumormill_uplink_attached 0\n`, TARGET, NOW);
  const process = /** @type {Process} */ ({ uplink: { attached: false, problem: "the hub refuses the password" } });
  const status = /** @type {Status} */ ({ sources: [{ source: "srv://a", problem: "no such name" }, { source: "b", problem: null }] });
  const listed = problems({ views: [], status, process, topics: [], alerts });
  assert.match(listed[0]?.text ?? "", /ticket of alice .*5 min ago/);
  assert.deepEqual(listed.slice(1).map((problem) => problem.advice), ["the hub refuses the password", "no such name"]);
});

test("expressions mean what they mean in Prometheus", () => {
  const series = new Map([
    ["a", [{ labels: { k: "x", n: "1" }, value: 2 }, { labels: { k: "y", n: "1" }, value: 6 }]],
    ["b", [{ labels: { k: "x", n: "1" }, value: 4 }]],
  ]);
  const samples = (/** @type {string} */ name) => series.get(name) ?? [];
  const cases = /** @type {const} */ ([
    ["a > 1 + 2 * 2", [6]],
    ["3 < a", [6]],
    ["10 - a - time()", [7, 3]],
    ["a / b", [0.5]],
    ['a{k=~"x|z", n!="2"}', [2]],
    ['a{k!~"x"}', [6]],
    ["sum without (k) (a)", [8]],
    ["max(a) by (k)", [2, 6]],
    ["b or a", [4, 6]],
    ["a unless b", [6]],
    ["a and on (n) b", [2, 6]],
    ["rate(a[2s])", [1, 3]],
    ["a - timestamp(a)", [1, 5]],
  ]);
  for (const [text, expected] of cases) {
    const result = compile(text).evaluate({ time: 1, samples, increases: samples });
    assert.deepEqual(typeof result === "number" ? result : result.map((sample) => sample.value), expected, text);
  }
});
