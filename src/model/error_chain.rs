//! Formatting of an error together with its causes.

/// A wrapper that displays an error and all of its causes on one line.
pub(crate) struct ErrorChain<'e>(pub(crate) &'e (dyn std::error::Error + 'e));

impl std::fmt::Display for ErrorChain<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.0)?;
        let mut cause = self.0.source();
        while let Some(error) = cause {
            write!(f, ": {error}")?;
            cause = error.source();
        }
        Ok(())
    }
}
