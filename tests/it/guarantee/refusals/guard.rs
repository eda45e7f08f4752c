//! An entry in a source's list of the statements that protect data.

/// The statements that contain a fragment, and the reason why their refusal stops delivery. If versions
/// of a server need different statements, ` | ` separates their fragments.
#[derive(Clone, Copy)]
pub struct Guard {
    pub fragment: &'static str,
    pub reason: &'static str,
}

impl Guard {
    pub const fn new(fragment: &'static str, reason: &'static str) -> Self {
        Self { fragment, reason }
    }

    pub fn covers(&self, statement: &str) -> bool {
        self.fragment
            .split(" | ")
            .any(|fragment| statement.contains(fragment))
    }
}
