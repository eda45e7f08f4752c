// Polls /overview and renders the page.

import { blockerEntries, card } from "./card.mjs";
import { byId, copyCommand, make, patch } from "./dom.mjs";
import { duration, time } from "./format.mjs";
import { offerSearch } from "./search.mjs";
import { isOnlyBlocked, needsAttention, sortByUrgency, summaryLine, symbol } from "./summary.mjs";

const REFRESH_INTERVAL_MS = 2000;
const REQUEST_TIMEOUT_MS = 5000;
/** With more connectors than this, the healthy ones start collapsed. */
const MAX_EXPANDED = 2;
const OUTAGE_ADVICE = "outboxd is not responding: the process has exited or is unreachable. Any values shown are " +
  "from the last response. Check the log for the cause; exit code 2 or 3 means that manual intervention is required.";

const container = byId("connectors", HTMLElement);
const blockerList = byId("blockers", HTMLElement);

/** @type {Overview | null} */
let overview = null;
/**
 * The label that replaces every badge while the process is not responding.
 * @type {string | null}
 */
let outage = null;
/**
 * Whether each connector that the user has expanded or collapsed is open.
 * @type {Map<string, boolean>}
 */
const choices = new Map();

const render = () => {
  const connectors = overview?.connectors ?? [];
  const sorted = sortByUrgency(connectors);
  const now = overview?.now ?? 0;

  const blockers = sorted.flatMap((connector) => blockerEntries(connector, now));
  // Without a response the list is out of date, and would push the notice of the outage off the screen.
  blockerList.hidden = !blockers.length || outage != null;
  patch(blockerList, [make("h3", "", "blockers"), ...blockers]);

  const cards = sorted.map((connector) => {
    const startsOpen = !isOnlyBlocked(connector) && (connectors.length <= MAX_EXPANDED || needsAttention(connector));
    return card(connector, now, choices.get(connector.connector) ?? startsOpen, outage);
  });
  const problem = outage ? OUTAGE_ADVICE : overview?.worker?.detail;
  if (problem) cards.unshift(make("section", "", make("p", "reason gone", problem)));
  else if (overview && !cards.length) cards.push(make("section", "", make("p", "", "No connector is registered.")));
  patch(container, cards);
  // Screen readers announce every change of this element.
  const summary = byId("summary", HTMLElement);
  patch(summary, [new Text(outage ?? summaryLine(connectors))]);
  const [only] = connectors.length === 1 && !outage ? connectors.filter(needsAttention) : [];
  summary.className = only ? `state ${only.tone}` : "soft";
  document.title = `${problem ? "✗" : symbol(connectors)} outboxd`;
  if (!overview) return;
  byId("process", HTMLElement).textContent = `version ${overview.version}, up for ${duration(overview.up_seconds)} ·`;
  offerSearch(connectors.filter((c) => c.source !== ""));
};

container.addEventListener("click", (event) => {
  const summary = event.target instanceof Element ? event.target.closest("summary") : null;
  const details = summary?.closest("details"), name = summary?.closest("section")?.dataset.connector;
  if (!details || name == null) return;
  event.preventDefault();
  details.open = !details.open;
  choices.set(name, details.open);
  render();
});

document.addEventListener("click", copyCommand);

const refresh = async () => {
  const request = new AbortController();
  setTimeout(() => request.abort(), REQUEST_TIMEOUT_MS);
  try {
    const response = await fetch("overview", { cache: "no-store", signal: request.signal });
    if (!response.ok) throw new Error(`HTTP status ${response.status}`);
    overview = await response.json();
    outage = null;
  } catch {
    outage = overview ? `no response since ${time(overview.now)}` : "no response";
  }
  setTimeout(refresh, REFRESH_INTERVAL_MS);
  render();
};
refresh();
