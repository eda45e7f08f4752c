//! Lists of names in messages.

/// The maximum number of names listed in one message.
pub(crate) const MAX_LISTED_NAMES: usize = 5;

/// Joins the first few names with commas, and counts the others.
pub(crate) fn list_names(names: impl IntoIterator<Item = impl ToString>) -> String {
    let mut names = names.into_iter();
    let listed = names.by_ref().take(MAX_LISTED_NAMES);
    let listed: Vec<String> = listed.map(|name| name.to_string()).collect();
    match names.count() {
        0 => listed.join(", "),
        remaining => format!("{} and {remaining} more", listed.join(", ")),
    }
}
