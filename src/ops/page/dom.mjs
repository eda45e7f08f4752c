// Creates and updates elements. Strings come from the database and the broker, so they are always
// inserted as text, never as HTML.

import { messageParts } from "./format.mjs";

/** @type {(tag: string, className: string, ...children: Child[]) => HTMLElement} */
export const make = (tag, className, ...children) => {
  const element = document.createElement(tag);
  if (className) element.className = className;
  element.append(...children);
  return element;
};

/** @type {(...cells: Child[]) => HTMLElement} */
export const row = (...cells) => make("tr", "", ...cells.map((cell) => make("td", "", cell)));

/**
 * Returns a name that wraps after its punctuation instead of inside a word.
 * @type {(text: string) => HTMLElement}
 */
export const name = (text) =>
  make("span", "", ...text.split(/(?<=[._/,])(?=\w)/).flatMap((part, index) => index ? [make("wbr", ""), part] : [part]));

/** @type {(text: string) => HTMLElement} */
export const command = (text) => {
  const button = make("button", "copy");
  button.setAttribute("aria-label", "Copy");
  return make("span", "command", make("code", "", text), button);
};

/**
 * Returns a message with its code marked up. Long names wrap like those of `name`.
 * @type {(message: string) => Child[]}
 */
export const prose = (message) => messageParts(message).flatMap(([kind, text]) => {
  if (kind === "text") return text.split(/([\w./]{28,})/).map((part, index) => index % 2 ? name(part) : part);
  return [kind === "command" ? command(text) : make("code", "", text)];
});

/**
 * Copies the command that a clicked button belongs to.
 * @type {(event: Event) => void}
 */
export const copyCommand = ({ target }) => {
  if (!(target instanceof HTMLElement) || !target.matches("button.copy") || !target.previousSibling) return;
  getSelection()?.selectAllChildren(target.previousSibling);
  // The Clipboard API needs HTTPS or localhost. If this fails too, the command is at least selected.
  if (document.execCommand("copy")) target.classList.add("done");
};

/** @type {<T extends HTMLElement>(id: string, type: new () => T) => T} */
export const byId = (id, type) => {
  const element = document.getElementById(id);
  if (element instanceof type) return element;
  throw new Error(`the page has no element ${id}`);
};

/**
 * Gives `parent` these children, replacing only what has changed, so that selected text and the
 * focus survive a refresh.
 * @type {(parent: Element, children: Node[]) => void}
 */
export const patch = (parent, children) => {
  while (parent.childNodes.length > children.length) parent.lastChild?.remove();
  children.forEach((next, index) => {
    const current = parent.childNodes[index];
    if (!current) parent.append(next);
    else if (current.isEqualNode(next)) return;
    else if (current instanceof Element && current.cloneNode().isEqualNode(next.cloneNode())) {
      patch(current, [...next.childNodes]);
    } else current.replaceWith(next);
  });
};
