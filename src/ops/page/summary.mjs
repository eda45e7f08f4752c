// Summarises the connectors of a process.

import { UNKNOWN, bytes, count, duration } from "./format.mjs";

/** @type {Record<Tone, number>} */
const URGENCY = { bad: 2, wait: 1, idle: 0, good: 0 };
const SEVERITY = { page: 2, warn: 1, info: 0 };
/** Rows are usually counted every 10 s, so a count of this age is out of date. */
export const STALE_COUNT_SECONDS = 30;

/** @type {(connector: Connector) => boolean} */
export const needsAttention = (connector) => URGENCY[connector.tone] > 0;

/** @type {(connector: Connector) => boolean} */
const isStopped = (c) => !c.ok && c.state !== "standby";

/** @type {((connector: Connector) => number)[]} */
const SORT_KEYS = [
  (c) => Number(c.state === "failed"),
  (c) => SEVERITY[c.severity ?? "info"],
  (c) => Number(isStopped(c)),
  (c) => URGENCY[c.tone],
];

/** @type {(connectors: Connector[]) => Connector[]} */
export const sortByUrgency = (connectors) =>
  [...connectors].sort((a, b) => SORT_KEYS.map((key) => key(b) - key(a)).find((difference) => difference) ?? 0);

/**
 * Returns the symbol for the window's title.
 * @type {(connectors: Connector[]) => string}
 */
export const symbol = (connectors) =>
  connectors.some((c) => c.tone === "bad") ? "✗" : connectors.some(needsAttention) ? "!" : "✓";

/**
 * Returns the text for the page's header. On a phone, a blocker can push the only badge off the first screen.
 * @type {(connectors: Connector[]) => string}
 */
export const summaryLine = (connectors) => {
  if (connectors.length < 2) return connectors.find(needsAttention)?.headline ?? "";
  const stopped = connectors.filter(isStopped);
  const others = connectors.filter((c) => needsAttention(c) && !stopped.includes(c)).length;
  const total = `${connectors.length} connectors`;
  const text = stopped.length ? `${stopped.length} of ${total} not delivering` : total;
  return others ? `${text}, ${others} ${stopped.length ? "more " : ""}in need of attention` : text;
};

/**
 * Formats what a connector has yet to deliver, in the unit that its source reports.
 * @type {(connector: Connector) => string}
 */
export const backlog = ({ tables, slot, binlog, capture }) => {
  if (slot) return slot.is_old || slot.confirmed_lag_bytes == null ? UNKNOWN : `${bytes(slot.confirmed_lag_bytes)} of server WAL`;

  const log = binlog ?? capture;
  if (log) return log.lag_seconds ? duration(log.lag_seconds) : "none";

  const counted = tables.filter((table) => (table.seen_seconds_ago ?? Infinity) <= STALE_COUNT_SECONDS);
  const rows = counted.reduce((sum, table) => sum + table.pending_rows, 0);
  const isComplete = counted.length > 0 && counted.length === tables.length;
  if (!rows) return isComplete ? "none" : UNKNOWN;
  return `${isComplete ? "" : "at least "}${count(rows)} ${rows === 1 ? "row" : "rows"}`;
};

/**
 * Whether the list of blockers covers all of a connector's problems. Late events are a symptom of a blocker.
 * @type {(connector: Connector) => boolean}
 */
export const isOnlyBlocked = ({ blockers, problems }) => blockers.length > 0 &&
  problems.every(({ cause, has_blocker }) =>
    has_blocker || ["rows_late", "events_late"].includes(cause) || blockers.some((blocker) => blocker.cause === cause));
