// Formats values with their units, and finds the code in messages.

export const UNKNOWN = "–";

/** @type {(format: (value: number) => string) => (value: Optional) => string} */
const orUnknown = (format) => (value) => value == null ? UNKNOWN : format(value);

/** @type {(value: number) => string} */
const rounded = (value) =>
  value.toLocaleString("en", { maximumFractionDigits: value < 1 ? 2 : value < 100 ? 1 : 0 });

/** @type {[string, number][]} */
const BYTE_UNITS = [["TiB", 2 ** 40], ["GiB", 2 ** 30], ["MiB", 2 ** 20], ["KiB", 2 ** 10]];

/** @type {(value: number) => [string, number]} */
export const byteUnit = (value) => BYTE_UNITS.find(([, size]) => value >= size) ?? ["B", 1];

export const count = orUnknown((value) => Math.round(value).toLocaleString("en"));
export const rate = orUnknown((value) => `${rounded(value)}/s`);
export const millis = orUnknown((value) => value < 1000 ? `${rounded(value)} ms` : `${rounded(value / 1000)} s`);

export const bytes = orUnknown((value) => {
  const [unit, size] = byteUnit(value);
  return `${rounded(value / size)} ${unit}`;
});

export const duration = orUnknown((value) => {
  const seconds = Math.max(0, Math.round(value));
  const minutes = Math.floor(seconds / 60), hours = Math.floor(minutes / 60);
  if (seconds < 60) return `${seconds} s`;
  if (minutes < 10 && seconds % 60) return `${minutes} min ${seconds % 60} s`;
  if (minutes < 60) return `${minutes} min`;
  if (hours < 24) return minutes % 60 ? `${hours} h ${minutes % 60} min` : `${hours} h`;
  return `${Math.floor(hours / 24)} d ${hours % 24} h`;
});

/**
 * Formats Unix seconds in the browser's time zone, with the date unless it is today.
 * @type {(seconds: number) => string}
 */
export const time = (seconds) => {
  const date = new Date(seconds * 1000);
  return date.toDateString() === new Date().toDateString() ? date.toLocaleTimeString() : date.toLocaleString();
};

const QUOTED = /(?<!\w)(?:'[^'\n]*'|"(?:[^"\\\n]|\\.)*")/;
const BACKTICKED = /(?<![^\s(])`(?<code>(?:[^`'\n]|'[^'\n]*')+)`(?!\w)/;
/** The SQL of a finding, which ends with the finding. */
const FIX = /(?<=to fix it: )(?<fix>[^\n]+?)(?= \(see `|\. Also: |\n|$)/;
const STATEMENT = /\b(?<statement>SELECT pg_\w+\([^()\n]*\);?)/;
const WORD = /(?:'[^'\n]*'|"[^"\n]*"|[^\s'"`,;().:]|[.,:](?=[^\s)]))+/.source;
const VALUE_FLAG = "--(?:set|worker|env-file|id|table|lsn|gap|reason|since|since-xid|until|as)";
const SUBCOMMAND = "(?:adopt|audit|check|dead (?:list|retry|discard)|explain|gaps(?: list| close)?|replay|setup|skip|status)";
const COMMAND = `\\b(?<command>outboxd ${SUBCOMMAND}\\b(?: ${VALUE_FLAG} ${WORD}| (?=--\\w|['/]|FILE\\b)${WORD})*)`;
const MARKUP = new RegExp([QUOTED.source, BACKTICKED.source, FIX.source, STATEMENT.source, COMMAND].join("|"), "g");

/**
 * Splits a message into text and code. A quotation is the user's data, and so is always text.
 * @type {(message: string) => MessagePart[]}
 */
export const messageParts = (message) => {
  /** @type {MessagePart[]} */
  const parts = [];
  let end = 0;
  for (const { 0: whole = "", index = 0, groups = {} } of message.matchAll(MARKUP)) {
    const code = groups.code ?? groups.fix ?? groups.statement ?? groups.command;
    if (code == null) continue;
    parts.push(["text", message.slice(end, index)], [/[ =]/.test(code) ? "command" : "code", code]);
    end = index + whole.length;
  }
  parts.push(["text", message.slice(end)]);
  return parts.filter(([, text]) => text);
};
