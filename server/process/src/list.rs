//! Comma-separated lists in flags and variables.

/// Returns the items of `list` without surrounding white space. Skips empty items, such as the one
/// after a trailing comma.
pub fn items(list: &str) -> Vec<&str> {
    let items = list.split(',').map(str::trim);
    items.filter(|item| !item.is_empty()).collect()
}
