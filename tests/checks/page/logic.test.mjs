// Tests of the status page's calculations, which need no browser. Run them with dev/checks/page.

import assert from "node:assert/strict";
import test from "node:test";

import { LATENCY, RATE, SIZE, axisPeriod, axisTicks, dotPath, linePath } from "../../../src/ops/page/chart.mjs";
import { bytes, duration, messageParts } from "../../../src/ops/page/format.mjs";
import { backlog, isOnlyBlocked, sortByUrgency, summaryLine, symbol } from "../../../src/ops/page/summary.mjs";

test("axis labels are round and have units", () => {
  for (const [quantity, max, expected] of [
    [RATE, 0, ["0/s", "1/s", "2/s"]],
    [RATE, 0.1, ["0/s", "0.05/s", "0.1/s"]],
    [RATE, 58700, ["0/s", "30,000/s", "60,000/s"]],
    [LATENCY, 7.3, ["0 ms", "4 ms", "8 ms"]],
    [LATENCY, 950, ["0 ms", "500 ms", "1 s"]],
    [SIZE, 56, ["0 B", "30 B", "60 B"]],
    [SIZE, 70 * 2 ** 20, ["0 B", "40 MiB", "80 MiB"]],
  ]) {
    assert.deepEqual(axisTicks(max, quantity).map(quantity.format), expected);
  }
});

test("the highest value fills at least half of the axis", () => {
  for (let max = 0.1; max < 1e13; max *= 1.07) {
    for (const quantity of [RATE, SIZE]) {
      const [, middle, top] = axisTicks(max, quantity);
      assert.ok(middle <= max && max <= top, `${max}`);
    }
  }
});

test("the time axis grows to one hour", () => {
  assert.deepEqual([0, 121, 3600, 9000].map(axisPeriod), [120, 240, 3600, 3600]);
});

test("an unknown value interrupts the line", () => {
  const points = [[0, 0], [1, 2], [2, null], [3, 4]];
  assert.equal(linePath(points), "M0.0 0.0L1.0 2.0M3.0 4.0");
  assert.equal(dotPath(points), "M3.0 4.0h.01");
});

test("unknown values are not shown as zero", () => {
  assert.deepEqual([null, 0, 1536].map(bytes), ["–", "0 B", "1.5 KiB"]);
  assert.deepEqual([null, -1, 68, 3600, 90000].map(duration), ["–", "0 s", "1 min 8 s", "1 h", "1 d 1 h"]);
});

test("the summary counts every connector that needs attention", () => {
  const delivering = { ok: true, state: "streaming", tone: "good" };
  const standby = { ok: false, state: "standby", tone: "idle" };
  const deadRows = { ok: true, state: "streaming", tone: "wait" };
  const failed = { ok: false, state: "failed", tone: "bad" };
  for (const [connectors, expected] of [
    [[delivering], "✓ "],
    [[{ ...failed, headline: "failed" }], "✗ failed"],
    [[delivering, standby], "✓ 2 connectors"],
    [[delivering, deadRows], "! 2 connectors, 1 in need of attention"],
    [[standby, deadRows, failed], "✗ 1 of 3 connectors not delivering, 1 more in need of attention"],
  ]) {
    assert.equal(`${symbol(connectors)} ${summaryLine(connectors)}`, expected);
  }
  assert.deepEqual(sortByUrgency([standby, deadRows, delivering, failed]), [failed, deadRows, standby, delivering]);
});

test("failed connectors come first, and the others by severity", () => {
  const expected = [
    { ok: false, state: "failed", tone: "bad", severity: "page" },
    { ok: false, state: "waiting", tone: "wait", severity: "page" },
    { ok: true, state: "streaming", tone: "bad", severity: "page" },
    { ok: false, state: "paused", tone: "wait", severity: "warn" },
    { ok: true, state: "streaming", tone: "good" },
  ];
  assert.deepEqual(sortByUrgency([...expected].reverse()), expected);
});

test("commands and SQL are code, and quoted data is not", () => {
  const marks = { text: ["", ""], code: ["<", ">"], command: ["[", "]"] };
  const markUp = (message) => messageParts(message).map(([kind, text]) => marks[kind].join(text)).join("");
  for (const [message, expected] of [
    ["it's `run` (see `outboxd runbook behind`)", "it's <run> (see [outboxd runbook behind])"],
    ["event a`b: `outboxd skip --id 'a`b'`.", "event a`b: [outboxd skip --id 'a`b']."],
    ["Run outboxd check /etc/a.json --set 'b=c d' for more.", "Run [outboxd check /etc/a.json --set 'b=c d'] for more."],
    ["run outboxd audit /a.json --gap 1f --send. Then", "run [outboxd audit /a.json --gap 1f --send]. Then"],
    ["no; to fix it: GRANT a; GRANT b; (see `outboxd runbook x`)", "no; to fix it: [GRANT a; GRANT b;] (see [outboxd runbook x])"],
    ["topic 'a `outboxd skip` <b>' is invalid", "topic 'a `outboxd skip` <b>' is invalid"],
    ["outboxd checks, and outboxd is up", "outboxd checks, and outboxd is up"],
  ]) {
    assert.equal(markUp(message), expected);
  }
});

test("the backlog has its source's unit, and is unknown if it is out of date", () => {
  const table = (pending_rows, seen_seconds_ago) => ({ pending_rows, seen_seconds_ago });
  for (const [source, expected] of [
    [{}, "–"],
    [{ slot: { confirmed_lag_bytes: 2048 } }, "2 KiB of server WAL"],
    [{ slot: { confirmed_lag_bytes: 0, is_old: true } }, "–"],
    [{ binlog: { lag_seconds: 60 } }, "1 min"],
    [{ capture: { lag_seconds: 0 } }, "none"],
    [{ tables: [table(1, 0), table(2, 9)] }, "3 rows"],
    [{ tables: [table(1, 0), table(0, null)] }, "at least 1 row"],
    [{ tables: [table(0, 60)] }, "–"],
  ]) {
    assert.equal(backlog({ tables: [], ...source }), expected);
  }
});

test("a blocker hides no other problem", () => {
  const blockers = [{ cause: "unroutable" }];
  assert.ok(isOnlyBlocked({ blockers, problems: [...blockers, { cause: "rows_late" }] }));
  assert.ok(!isOnlyBlocked({ blockers, problems: [...blockers, { cause: "gap_open" }] }));
  assert.ok(!isOnlyBlocked({ blockers: [], problems: [{ cause: "rows_late" }] }));
});
