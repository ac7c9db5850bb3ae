//! The Markdown syntax that the reference pages use.

pub(super) fn code(text: &str) -> String {
    format!("`{text}`")
}

pub(super) fn fenced(language: &str, text: &str) -> String {
    format!("```{language}\n{text}\n```")
}

/// Links to `heading` on another reference page, or on the same page if `page` is empty.
pub(super) fn link(text: &str, page: &str, heading: &str) -> String {
    let mut anchor = heading.to_lowercase().replace(' ', "-");
    anchor.retain(|char| char.is_alphanumeric() || "-_".contains(char));
    let extension = if page.is_empty() { "" } else { ".md" };
    format!("[{text}]({page}{extension}#{anchor})")
}

pub(super) fn table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let head = [header.map(str::to_owned), ["---"; N].map(str::to_owned)];
    let lines = head.into_iter().chain(rows).map(|row| {
        let cells = row.map(|cell| {
            let cell = cell.replace("\n\n", "\n").replace("\n- ", "<br>");
            cell.replace('\n', " ").replace('|', "\\|")
        });
        format!("| {} |", cells.join(" | "))
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Ends `text` with a full stop, unless it introduces the next block.
pub(super) fn sentence(text: &str) -> String {
    let stop = if text.ends_with(['.', ':']) { "" } else { "." };
    format!("{text}{stop}")
}

/// Converts terminal text to one line. Flags, variables and wildcards become code.
pub(super) fn prose(text: &str) -> String {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let parts = text.split('`').enumerate().map(|(index, part)| {
        if index % 2 == 1 {
            return code(part);
        }
        part.split(' ').map(word).collect::<Vec<_>>().join(" ")
    });
    parts.collect()
}

fn word(text: &str) -> String {
    let bare = text.trim_matches(['(', ')', ',', ';', ':', '.']);
    let is_variable = bare.contains('_') && !bare.contains(char::is_lowercase);
    if is_variable || bare.starts_with(['-', '~', '*', '<']) {
        text.replacen(bare, &code(bare), 1)
    } else {
        text.to_owned()
    }
}
