// The event search, and the prompt for the token that it may require.

import { byId, make, patch, prose, row } from "./dom.mjs";
import { time } from "./format.mjs";

/** A browser opens six connections to a server, and the page's refresh needs one of them. */
const PARALLEL_SEARCHES = 3;

const section = byId("search", HTMLElement);
const searchForm = byId("search-form", HTMLFormElement);
const connector = byId("search-connector", HTMLSelectElement);
const criterion = byId("search-by", HTMLSelectElement);
const text = byId("search-text", HTMLInputElement);
const tokenForm = byId("token-form", HTMLFormElement);
const tokenInput = byId("token", HTMLInputElement);
const results = byId("found", HTMLElement);

// Kept only in memory: another program may later serve pages on the same local port.
let token = "";
/** @type {Connector[]} */
let connectors = [];
/** Identifies the current search, so that late answers to an earlier one are ignored. */
let generation = 0;
/**
 * The latest request to each connector, which accepts only one at a time.
 * @type {Map<string, Promise<unknown>>}
 */
const requests = new Map();

/** @type {(event: FoundEvent, name: string) => string} */
const stateLabel = ({ id, state }, name) => {
  if (state !== "pending") return state;
  const blockers = connectors.find((c) => c.connector === name)?.blockers;
  return blockers?.some((blocker) => blocker.id === id) ? "blocking" : "pending";
};

/** @type {(event: FoundEvent) => string} */
const describe = (event) => {
  const position = event.topic == null ? "" : `${event.topic}, partition ${event.partition}, offset ${event.offset}`;
  return event.delivered == null ? position : `${position} · ${time(event.delivered)}`;
};

const askForToken = () => {
  const prompt = token ? "The token is wrong." : "Searching requires a token.";
  byId("token-prompt", HTMLElement).textContent = `${prompt} Enter the value of OUTBOXD_HTTP_TOKEN:`;
  token = "";
  generation++;
  tokenForm.hidden = false;
  results.replaceChildren();
  tokenInput.focus();
};

/**
 * Searches one connector. Returns null if that requires another token.
 * @type {(name: string, query: string) => Promise<SearchAnswer | null>}
 */
const ask = async (name, query) => {
  try {
    const response = await fetch(`connectors/${encodeURIComponent(name)}/events${query}`, {
      headers: token ? { Authorization: `Bearer ${token}` } : {},
    });
    if (response.status === 401) return null;
    const body = await response.json();
    return response.ok ? body : { events: [], failure: body.message ?? `HTTP status ${response.status}` };
  } catch {
    return { events: [], failure: "no response" };
  }
};

/** @type {(names: string[], answers: Map<string, SearchAnswer>) => void} */
const showAnswers = (names, answers) => {
  const rows = [];
  const failures = [];
  for (const name of names) {
    const answer = answers.get(name);
    if (!answer) continue;
    const { events, failure } = answer;
    rows.push(...events.map((event) => row(name, event.id, make("b", "", stateLabel(event, name)), describe(event))));
    if (failure != null) failures.push(make("p", "reason text", `Could not search ${name}: `, ...prose(failure)));
  }

  const awaited = names.filter((name) => !answers.has(name));
  let note = "";
  if (awaited.length) note = `Searching ${awaited.join(", ")}…`;
  else if (!rows.length && !failures.length) note = "no matching events";
  else if (!rows.length && failures.length < names.length) note = "no matching events in the connectors that answered";
  patch(results, [make("table", "log", ...rows), make("p", "text", note), ...failures]);
};

const search = () => {
  const current = ++generation;
  const value = text.value.trim();
  const query = value ? `?${criterion.value}=${encodeURIComponent(value)}` : "";
  const names = connector.value ? [connector.value] : connectors.map((c) => c.connector);
  /** @type {Map<string, SearchAnswer>} */
  const answers = new Map();
  tokenForm.hidden = true;
  showAnswers(names, answers);

  // The workers share one iterator, so each connector is asked once.
  const queue = names.values();
  const work = async () => {
    for (const name of queue) {
      await requests.get(name);
      if (current !== generation) return;

      const request = ask(name, query);
      requests.set(name, request);
      const answer = await request;
      if (current !== generation) return;
      if (!answer) return askForToken();

      answers.set(name, answer);
      showAnswers(names, answers);
    }
  };
  for (let worker = 0; worker < PARALLEL_SEARCHES; worker++) work();
};

searchForm.addEventListener("submit", (event) => {
  event.preventDefault();
  search();
});

tokenForm.addEventListener("submit", (event) => {
  event.preventDefault();
  token = tokenInput.value.trim();
  tokenForm.reset();
  search();
});

/** Returns the event id of a link such as /#ID. */
const linkedId = () => {
  const fragment = location.hash.slice(1);
  try {
    return decodeURIComponent(fragment);
  } catch {
    return fragment;
  }
};

const followLink = () => {
  if (!linkedId()) return;
  searchForm.reset();
  text.value = linkedId();
  search();
};

addEventListener("hashchange", followLink);

/**
 * Offers these connectors for searching. The first call with any follows a link to an event.
 * @type {(searchable: Connector[]) => void}
 */
export const offerSearch = (searchable) => {
  connectors = searchable;
  patch(connector, [new Option("all connectors", ""), ...connectors.map((c) => new Option(c.connector, c.connector))]);
  if (!section.hidden || !connectors.length) return;
  section.hidden = false;
  followLink();
};
