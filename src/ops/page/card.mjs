// Renders the section of one connector, and its entries in the list of blockers.

import { LATENCY, RATE, SIZE, chart } from "./chart.mjs";
import { command, make, name, prose, row } from "./dom.mjs";
import { UNKNOWN, bytes, count, duration, millis, rate, time } from "./format.mjs";
import { STALE_COUNT_SECONDS, backlog } from "./summary.mjs";

/** @typedef {[id: string, label: string, value: string]} Fact */

const MAX_TABLES = 20;
const MAX_BLOCKERS = 5;
const DEFAULT_EXCHANGE = "(default exchange)";

/** @type {(c: Connector) => string} */
const slotState = ({ slot, slot_missing, state }) => {
  if (slot_missing && state === "starting") return "not created yet";
  // A stream proves that the slot has been created since it was last queried.
  if (slot_missing && state !== "streaming") return "missing";
  if (!slot) return UNKNOWN;
  if (!slot.confirmed_lsn && slot.active) return "being created";
  const reader = `${slot.is_old ? "was " : ""}${slot.active ? "active" : "inactive"}`;
  const reason = slot.invalidation_reason ? ` (${slot.invalidation_reason})` : "";
  return `${reader}, ${slot.wal_status ?? UNKNOWN}${reason}`;
};

/**
 * Formats the WAL that can still be written before the server invalidates the slot.
 * @type {(slot: Slot | null) => string}
 */
const headroom = (slot) => {
  if (!slot) return UNKNOWN;
  if (slot.wal_status === "lost" || slot.invalidation_reason) return "invalidated";
  if (slot.wal_limit_bytes == null) return "no limit";
  if (slot.safe_wal_bytes == null) return UNKNOWN;
  return slot.safe_wal_bytes > 0 ? bytes(slot.safe_wal_bytes) : "limit exceeded";
};

/** @type {(facts: Fact[]) => HTMLElement} */
const factList = (facts) => make("dl", "", ...facts.map(([id, label, value]) => {
  const definition = make("dd", "", value);
  definition.dataset.fact = id;
  return make("div", "", make("dt", "", label), definition);
}));

/** @type {(c: Connector) => Fact[]} */
const deliveryFacts = (c) => [
  ["events", "events delivered", count(c.events)],
  ["rate", "current rate", rate(c.trend.at(-1)?.events_per_second)],
  ["delay", "delay", c.delay_seconds === 0 ? "none" : duration(c.delay_seconds)],
  ["latency", "commit to broker", millis(c.trend.at(-1)?.latency_mean_ms)],
  ["last", "last event", c.seconds_since_last_event == null ? "none yet" : `${duration(c.seconds_since_last_event)} ago`],
  ["in-flight", "in flight", `${count(c.in_flight_events)} of ${count(c.in_flight_events_limit)}`],
  ["oldest", "oldest in flight", c.in_flight_events ? duration(c.oldest_unacknowledged_seconds) : "none"],
];

/** @type {(c: Connector) => Child[]} */
const slotValues = (c) => {
  const { slot } = c;
  return [
    make("h3", "block", "slot ", name(c.slot_name), slot?.is_old ? `, as of ${duration(slot.seen_seconds_ago)} ago` : ""),
    factList([
      ["retained", "WAL retained", bytes(slot?.retained_wal_bytes)],
      ["lag", "WAL unconfirmed", bytes(slot?.confirmed_lag_bytes)],
      ["safe", "WAL until invalidation", headroom(slot)],
      ["slot", "state", slotState(c)],
      ["reader", "consumer", slot ? slot.read_by ?? "none" : UNKNOWN],
      ["confirmed", "confirmed up to", c.confirmed_lsn ?? slot?.confirmed_lsn ?? UNKNOWN],
    ]),
  ];
};

/** @type {(capture: NonNullable<Connector["capture"]>) => HTMLElement} */
const captureValues = (capture) => factList([
  ["captured", "last captured", `${duration(capture.age_seconds)} ago`],
  ["lag", "captured, not delivered", capture.lag_seconds ? duration(capture.lag_seconds) : "none"],
  ["kept", "change retention", duration(capture.retention_seconds)],
]);

/** @type {(binlog: NonNullable<Connector["binlog"]>) => HTMLElement} */
const binlogValues = (binlog) => factList([
  ["lag", "binlog not delivered", binlog.lag_seconds ? duration(binlog.lag_seconds) : "none"],
  ["kept", "binlog retention", duration(binlog.retention_seconds)],
  ["safe", "time until expiry", duration(binlog.headroom_seconds)],
]);

/** @type {(table: PolledTable) => HTMLElement} */
const tableRow = (table) => {
  const age = table.seen_seconds_ago;
  /** @type {(id: string, value: number, format: typeof count) => HTMLElement} */
  const cell = (id, value, format) => {
    const element = make("td", "", age == null ? UNKNOWN : value ? format(value) : "none");
    element.dataset.fact = id;
    return element;
  };
  const stale = (age ?? 0) > STALE_COUNT_SECONDS ? make("p", "soft text", `counted ${duration(age)} ago`) : "";
  return make("tr", "", make("td", "", name(table.table), stale),
    cell("pending", table.pending_rows, count),
    cell("oldest-pending", table.pending_rows && Math.max(1, table.oldest_pending_seconds), duration),
    cell("dead", table.dead_rows, count));
};

/** @type {(headings: string[], rows: HTMLElement[], omitted: number) => HTMLElement} */
const countTable = (headings, rows, omitted) => make("div", "",
  make("table", "counts", make("tr", "", ...headings.map((heading) => make("th", "", heading))), ...rows),
  omitted > 0 ? make("p", "soft text", `and ${count(omitted)} more`) : "",
  rows.length ? "" : make("p", "soft text", "none yet"));

/** @type {(tables: PolledTable[]) => HTMLElement} */
const tableValues = (tables) => {
  // If some tables are left out, show those with dead or old rows.
  const sorted = tables.length <= MAX_TABLES ? tables
    : [...tables].sort((a, b) => b.dead_rows - a.dead_rows || b.oldest_pending_seconds - a.oldest_pending_seconds);
  const rows = sorted.slice(0, MAX_TABLES).map(tableRow);
  return make("div", "block", countTable(["table", "pending", "oldest", "dead"], rows, tables.length - MAX_TABLES));
};

/** @type {(c: Connector, now: number) => HTMLElement} */
const charts = (c, now) => make("div", "block charts",
  chart("events per second", RATE, [{ key: "events_per_second", className: "one" }], c.trend, now),
  chart("commit to broker", LATENCY, [
    { key: "latency_max_ms", className: "two", name: "max" },
    { key: "latency_mean_ms", className: "one", name: "mean" },
  ], c.trend, now),
  !c.slot_name ? "" : chart("WAL", SIZE, [
    { key: "retained_wal_bytes", className: "two", name: "retained" },
    { key: "confirmed_lag_bytes", className: "one", name: "unconfirmed" },
  ], c.trend, now));

/**
 * Lists the topics, the last error and the interruptions. A message is spelt out only once.
 * @type {(c: Connector) => HTMLElement[]}
 */
const history = (c) => {
  const references = new Map([c.reason, ...c.notes].map((message) => [message, "see the message above"]));
  /** @type {(message: string, reference: string) => Child} */
  const once = (message, reference) => {
    const earlier = references.get(message);
    if (earlier) return make("span", "soft", earlier);
    references.set(message, reference);
    return make("span", "", ...prose(message));
  };
  const error = c.last_error;
  const repeats = error && error.times > 1 ? `, ${count(error.times)} times since ${time(error.first)}` : "";
  const lastError = error
    ? make("p", "text", `${time(error.last)}${repeats}: `, once(error.error, "see the last error"))
    : make("p", "soft text", c.interruptions.length ? "see the interruptions below" : "none since startup");
  const interruptions = c.interruptions.map(({ begin, seconds, now, cause }) =>
    row(time(begin), `${duration(seconds)}${now ? ", ongoing" : ""}`, once(cause, `same cause as at ${time(begin)}`)));
  const topics = c.topics.map(({ topic, events }) => row(name(topic || DEFAULT_EXCHANGE), count(events)));
  return [
    make("div", "block lists",
      countTable(["topic", "events"], topics, c.further_topics),
      make("div", "", make("h3", "", "last error"), lastError)),
    make("div", "block", make("h3", "", "interruptions"),
      interruptions.length ? make("table", "log", ...interruptions) : make("p", "soft text", "none since startup")),
  ];
};

/** @type {(c: Connector, runbook: string) => HTMLElement} */
const runbookLink = (c, runbook) => {
  const link = make("a", "", runbook === "README" ? "Runbooks: first steps" : `Runbook: ${c.runbook_titles[runbook] ?? runbook}`);
  link.setAttribute("href", `runbooks/${encodeURIComponent(runbook)}?connector=${encodeURIComponent(c.connector)}`);
  return link;
};

/** @type {(c: Connector) => HTMLElement} */
const messages = (c) => {
  const connector = encodeURIComponent(c.connector);
  // A reason that only repeats the badge describes no problem.
  const isRedundant = c.reason === c.headline;
  const reason = c.reason && !isRedundant ? [c.reason.replace("/NAME/", `/${connector}/`)] : [];
  const runbooks = c.runbook && !isRedundant ? [c.runbook] : [];
  // Whatever the headline names comes first.
  /** @type {(ofState: string[], ofNotes: string[]) => string[]} */
  const order = (ofState, ofNotes) => c.headline === c.state_label ? [...ofState, ...ofNotes] : [...ofNotes, ...ofState];
  const links = [...new Set(order(runbooks, c.runbooks))].map((runbook) => runbookLink(c, runbook));
  return make("div", "",
    ...order(reason, c.notes).map((line) => make("p", `reason ${c.tone}`, ...prose(line))),
    links.length ? make("p", "runbooks", ...links) : "");
};

/** @type {(c: Connector, now: number) => HTMLElement[]} */
const status = (c, now) => {
  // A headline about a gap, the slot or a table began at another time than the state.
  const state = c.headline === c.state_label ? "" : `${c.state_label} `;
  return [
    make("span", `state ${c.tone}`, c.headline),
    make("span", "soft", `${state}since ${time(c.since)} (${duration(now - c.since)})`),
  ];
};

/** @type {(c: Connector, now: number) => HTMLElement} */
const values = (c, now) => make("div", "values",
  factList(deliveryFacts(c)),
  ...(c.slot_name ? slotValues(c) : []),
  c.capture ? captureValues(c.capture) : "",
  c.binlog ? binlogValues(c.binlog) : "",
  c.tables.length ? tableValues(c.tables) : "",
  charts(c, now),
  ...history(c));

/**
 * Returns a connector's section. `outage` replaces the badge while the process is not responding.
 * @type {(c: Connector, now: number, isOpen: boolean, outage: string | null) => HTMLElement}
 */
export const card = (c, now, isOpen, outage) => {
  // A connector whose file is invalid has no source, and nothing to measure.
  const isConfigured = c.source !== "";
  const direction = c.backlog_trend ? `, ${c.backlog_trend}` : "";
  const flow = `rate ${rate(c.trend.at(-1)?.events_per_second)} · backlog ${backlog(c)}${direction}`;
  const details = make("details", "", make("summary", "",
    make("h2", "", name(c.connector)),
    ...(outage ? [make("span", "state gone", outage)] : status(c, now)),
    isConfigured ? make("span", "flow values", flow) : "",
    isConfigured ? make("span", "route soft", name(`${c.source} → ${c.target}`)) : ""));
  if (isOpen) {
    details.setAttribute("open", "");
    details.append(messages(c), isConfigured ? values(c, now) : "");
  }
  const section = make("section", outage ? "gone" : "", details);
  section.dataset.connector = c.connector;
  return section;
};

/** @type {(c: Connector, now: number) => HTMLElement[]} */
export const blockerEntries = (c, now) => {
  const entries = c.blockers.slice(0, MAX_BLOCKERS).map((blocker) => {
    const { id, table, destination, cause, since } = blocker;
    const route = destination == null ? table : `${table} → ${destination || DEFAULT_EXCHANGE}`;
    const runbook = c.problems.find((problem) => problem.cause === cause)?.runbook;
    return make("div", `blocker reason ${c.tone}`,
      make("p", "", make("b", "", name(c.connector)), ` · event ${id}`),
      make("p", "soft text", name(route), ` · ${cause} since ${time(since)} (${duration(now - since)})`),
      ...blocker.reason.split("\n").map((line) => make("p", "text", ...prose(line))),
      make("p", "text", "To skip the event: ", command(blocker.command)),
      runbook ? make("p", "text", runbookLink(c, runbook)) : "");
  });

  const omitted = c.blockers.length - entries.length;
  if (omitted) entries.push(make("p", "soft text", `and ${count(omitted)} more in ${c.connector}`));
  return entries;
};
