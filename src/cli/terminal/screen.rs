//! What a terminal can show: its width, and colour.

use std::fmt::Write as _;
use std::io::Write as _;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

use console::{Style, Term};

use crate::model::is_terminal_control;

/// The width of a terminal that does not know its size, such as a serial line.
const DEFAULT_WIDTH: usize = 80;

static IS_VERBOSE: AtomicBool = AtomicBool::new(false);

/// Records `--verbose`. It must be called before the first screen is requested.
pub(in crate::cli) fn set_verbose(is_verbose: bool) {
    IS_VERBOSE.store(is_verbose, Ordering::Relaxed);
}

/// A terminal, and how much the user wants to see on it.
#[derive(Debug, Clone, Copy)]
pub(in crate::cli) struct Screen {
    pub(in crate::cli) width: usize,
    pub(in crate::cli) has_colour: bool,
    pub(in crate::cli) is_verbose: bool,
}

impl Screen {
    /// Returns the screen of standard output, unless that is redirected.
    pub(in crate::cli) fn stdout() -> Option<Self> {
        static SCREEN: LazyLock<Option<Screen>> = LazyLock::new(|| Screen::detect(&Term::stdout()));
        *SCREEN
    }

    /// Returns the screen of standard error, unless that is redirected.
    pub(in crate::cli) fn stderr() -> Option<Self> {
        static SCREEN: LazyLock<Option<Screen>> = LazyLock::new(|| Screen::detect(&Term::stderr()));
        *SCREEN
    }

    fn detect(stream: &Term) -> Option<Self> {
        stream.is_term().then(|| Self {
            width: stream
                .size_checked()
                .map_or(DEFAULT_WIDTH, |(_, columns)| columns.into()),
            // This honours NO_COLOR and TERM=dumb.
            has_colour: stream.features().colors_supported(),
            is_verbose: IS_VERBOSE.load(Ordering::Relaxed),
        })
    }

    /// Writes rendered text to standard output. Write errors are ignored.
    pub(in crate::cli) fn print(rendered: &str) {
        let _ = writeln!(std::io::stdout(), "{rendered}");
    }

    pub(super) fn paint(self, style: Style, text: &str) -> String {
        let style = style.force_styling(self.has_colour);
        style.apply_to(text).to_string()
    }

    /// Paints a command, or other text that is meant to be copied.
    pub(super) fn paint_code(self, code: &str) -> String {
        self.paint(Style::new().cyan(), code)
    }
}

/// How good or bad a statement is, in ascending order of urgency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::cli) enum Tone {
    Good,
    /// Neither good nor bad, or not known to be either.
    Neutral,
    Warning,
    Bad,
}

impl Tone {
    pub(super) const ALL: [Self; 4] = [Self::Good, Self::Neutral, Self::Warning, Self::Bad];

    /// Returns the start of a verdict, which shows the tone even without colour.
    pub(in crate::cli) const fn mark(self) -> &'static str {
        match self {
            Self::Good => "✓ ",
            Self::Neutral => "? ",
            Self::Warning => "! ",
            Self::Bad => "✗ ",
        }
    }

    /// Returns a verdict, which a terminal shows in this tone's colour.
    pub(in crate::cli) fn verdict(self, text: &str) -> String {
        format!("{}{text}", self.mark())
    }

    pub(super) fn style(self) -> Style {
        let bold = Style::new().bold();
        match self {
            Self::Good => bold.green(),
            Self::Neutral => bold,
            Self::Warning => bold.yellow(),
            Self::Bad => bold.red(),
        }
    }
}

/// Replaces the characters that a terminal would obey instead of showing, apart from newlines and
/// tabs. The escapes are those of JSON, so a JSON document keeps its meaning.
pub(in crate::cli) fn escape_controls(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if is_terminal_control(character) {
            let _ = write!(escaped, "\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}
