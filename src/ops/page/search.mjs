// The event search, and the prompt for the token that it may require.

import { byId, make, patch, prose, row } from "./dom.mjs";
import { time } from "./format.mjs";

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

/** @type {(message: string) => void} */
const showMessage = (message) => results.replaceChildren(make("p", "text", ...prose(message)));

/** @type {(event: FoundEvent) => string} */
const describe = (event) => {
  const position = event.topic == null ? "" : `${event.topic}, partition ${event.partition}, offset ${event.offset}`;
  return event.delivered == null ? position : `${position} · ${time(event.delivered)}`;
};

const askForToken = () => {
  const prompt = token ? "The token is wrong." : "Searching requires a token.";
  byId("token-prompt", HTMLElement).textContent = `${prompt} Enter the value of OUTBOXD_HTTP_TOKEN:`;
  token = "";
  tokenForm.hidden = false;
  results.replaceChildren();
  tokenInput.focus();
};

const search = async () => {
  tokenForm.hidden = true;
  showMessage("Searching…");
  const value = text.value.trim();
  const query = value ? `?${criterion.value}=${encodeURIComponent(value)}` : "";
  try {
    const response = await fetch(`connectors/${encodeURIComponent(connector.value)}/events${query}`, {
      headers: token ? { Authorization: `Bearer ${token}` } : {},
    });
    if (response.status === 401) return askForToken();
    /** @type {{ events: FoundEvent[], message: string }} */
    const body = await response.json();
    if (!response.ok) return showMessage(body.message);
    if (!body.events.length) return showMessage("no matching events");
    results.replaceChildren(make("table", "log", ...body.events.map((event) => row(event.id, event.state, describe(event)))));
  } catch {
    showMessage("no response");
  }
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

/**
 * Offers these connectors for searching. The first call follows a link to an event.
 * @type {(names: string[]) => void}
 */
export const offerSearch = (names) => {
  patch(connector, names.map((name) => new Option(name, name)));
  if (!section.hidden) return;
  section.hidden = false;
  text.value ||= linkedId();
  if (!text.value) return;
  section.scrollIntoView();
  search();
};
