//! A single configured value, with its origin and visibility.

use std::fmt;

use super::options;
use super::origin::Origin;
use super::provider::template::Template;

/// The unparsed value of one key. `Debug` output never includes the text.
#[derive(Clone)]
pub(super) struct Entry {
    text: String,
    template: Option<Template>,
    origin: Origin,
    visibility: Visibility,
    /// The key as the user specified it, if that differs from the canonical key.
    pub(super) original_key: Option<String>,
    /// An error message and its fix, reported only if the entry is not overridden.
    pub(super) error: Option<(String, String)>,
    /// The reason that the value is only assumed, and its fix.
    pub(super) assumption: Option<(String, String)>,
    /// Whether an expression in another value uses this one.
    pub(super) is_referenced: bool,
    /// Whether the value comes from a registration, which is untrusted.
    pub(super) is_submitted: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Visibility {
    /// The value may be quoted in messages.
    Visible,
    /// The value includes an environment variable. Only `explain` may show it.
    External,
    /// The value is a secret or came from a config provider.
    Hidden,
    /// The value was already reported as invalid, so further errors are suppressed.
    Invalid,
    /// The value cannot be determined, which is an error only if the option has an effect.
    Unknown,
}

/// The entries of one file or of the command line, in order.
pub(super) type Entries = Vec<(String, Entry)>;

impl Entry {
    pub(super) fn new(key: &str, text: String, origin: Origin) -> Self {
        let is_secret = options::is_secret(key)
            || options::contains_password(&text)
            || options::is_address_with_login(key, &text);
        let visibility = if is_secret {
            Visibility::Hidden
        } else {
            Visibility::Visible
        };
        Self {
            text,
            template: None,
            origin,
            visibility,
            original_key: None,
            error: None,
            assumption: None,
            is_referenced: false,
            is_submitted: false,
        }
    }

    /// Creates an entry whose value is invalid.
    pub(super) fn invalid(origin: Origin, message: &str, remedy: &str) -> Self {
        Self {
            text: String::new(),
            template: None,
            origin,
            visibility: Visibility::Invalid,
            original_key: None,
            error: Some((message.to_owned(), remedy.to_owned())),
            assumption: None,
            is_referenced: false,
            is_submitted: false,
        }
    }

    /// Creates an entry whose value cannot be determined.
    pub(super) fn unknown(origin: Origin, message: &str, remedy: &str) -> Self {
        Self {
            visibility: Visibility::Unknown,
            ..Self::invalid(origin, message, remedy)
        }
    }

    /// Creates an entry that stands for the absence of its key, for [`Self::assumed`].
    pub(super) fn unset(origin: Origin) -> Self {
        Self {
            error: None,
            ..Self::unknown(origin, "", "")
        }
    }

    /// Records that the value cannot be verified.
    pub(super) fn assumed(mut self, message: String, remedy: String) -> Self {
        self.assumption = Some((message, remedy));
        self
    }

    pub(super) fn is_unset(&self) -> bool {
        self.visibility == Visibility::Unknown && self.error.is_none()
    }

    /// Returns the untrimmed value.
    pub(super) fn text(&self) -> &str {
        &self.text
    }

    pub(super) fn origin(&self) -> &Origin {
        &self.origin
    }

    /// Returns the template for reloading the value, or `None` if no config provider was used.
    pub(super) fn template(&self) -> Option<&Template> {
        self.template.as_ref()
    }

    /// Returns a copy with a value reloaded from the config providers.
    pub(super) fn with_reloaded_text(&self, text: String) -> Self {
        Self {
            text,
            ..self.clone()
        }
    }

    /// Replaces the text with the value from the config providers.
    pub(super) fn set_provider_value(&mut self, template: Template, text: String) {
        self.text = text;
        match template.is_constant() {
            true => self.mark_external(),
            false => self.hide(),
        }
        self.template = Some(template);
    }

    /// Records the key as the user specified it, unless a spelling is already recorded.
    pub(super) fn with_original_key(mut self, original_key: String) -> Self {
        self.original_key.get_or_insert(original_key);
        self
    }

    /// Replaces the text with its equivalent in a connector's file.
    pub(super) fn with_text(mut self, text: &str) -> Self {
        text.clone_into(&mut self.text);
        self
    }

    /// Returns a copy without the provider template.
    pub(super) fn clone_without_template(&self) -> Self {
        Self {
            text: self.text.clone(),
            template: None,
            origin: self.origin.clone(),
            visibility: self.visibility,
            original_key: self.original_key.clone(),
            error: self.error.clone(),
            assumption: self.assumption.clone(),
            is_referenced: self.is_referenced,
            is_submitted: self.is_submitted,
        }
    }

    /// Replaces the text with the result of expanding its expressions. The result is hidden if it
    /// includes values from outside the file.
    pub(super) fn expand(&mut self, text: String, is_external: bool) {
        self.text = text;
        if is_external {
            self.mark_external();
        }
    }

    /// Records that the text includes an environment variable, which hides it from messages.
    pub(super) fn mark_external(&mut self) {
        if self.visibility == Visibility::Visible {
            self.visibility = Visibility::External;
        }
    }

    /// Hides the text from all messages.
    pub(super) fn hide(&mut self) {
        if self.is_usable() {
            self.visibility = Visibility::Hidden;
        }
    }

    /// Returns the key as the user specified it, if that differs from the canonical key.
    pub(super) fn original_key(&self) -> Option<&str> {
        self.original_key.as_deref()
    }

    /// Marks the value as invalid and records the error.
    pub(super) fn reject(&mut self, message: String, remedy: &str) {
        self.visibility = Visibility::Invalid;
        self.error = Some((message, remedy.to_owned()));
    }

    /// Marks the value as invalid after its error has been reported.
    pub(super) fn mark_invalid(&mut self) {
        self.visibility = Visibility::Invalid;
    }

    pub(super) fn is_usable(&self) -> bool {
        !matches!(self.visibility, Visibility::Invalid | Visibility::Unknown)
    }

    /// Returns whether the value is unknown or only assumed.
    pub(super) fn is_uncertain(&self) -> bool {
        self.visibility == Visibility::Unknown || self.assumption.is_some()
    }

    /// Returns whether the value is hidden only because it includes an environment variable.
    pub(super) fn is_external(&self) -> bool {
        self.visibility == Visibility::External
    }

    pub(super) fn is_hidden(&self) -> bool {
        self.visibility != Visibility::Visible
    }

    /// Returns the value formatted for a message, or a substitute if it is hidden.
    pub(super) fn display_value(&self) -> String {
        if self.is_hidden() {
            "the value (not shown)".to_owned()
        } else {
            format!("{:?}", self.text)
        }
    }
}

/// Omits the text, because it may be a secret.
impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.origin)
    }
}
