//! Lays out text, reports and runbooks for a terminal.
//!
//! Output to a pipe or a file is never laid out, because scripts depend on its form.
//! Apart from [`Screen::stdout`], [`Screen::stderr`] and [`Screen::print`], everything is a pure
//! function of a [`Screen`].

mod markdown;
mod phrases;
mod report;
mod screen;
#[cfg(test)]
mod tests;
mod text;

pub(super) use markdown::render_markdown;
pub(super) use report::{Diagnostic, TerminalReport};
pub(super) use screen::{Screen, Tone, escape_controls, set_verbose};
pub(super) use text::{render_error, render_help, render_item, render_text};
