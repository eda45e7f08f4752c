// Summarises the connectors of a process.

/** @type {Record<Tone, number>} */
const URGENCY = { bad: 2, wait: 1, idle: 0, good: 0 };
const SEVERITY = { page: 2, warn: 1, info: 0 };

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

/** @type {(connectors: Connector[]) => string} */
export const summaryLine = (connectors) => {
  if (connectors.length < 2) return "";
  const stopped = connectors.filter(isStopped);
  const others = connectors.filter((c) => needsAttention(c) && !stopped.includes(c)).length;
  const total = `${connectors.length} connectors`;
  const text = stopped.length ? `${stopped.length} of ${total} not delivering` : total;
  return others ? `${text}, ${others} ${stopped.length ? "more " : ""}in need of attention` : text;
};
