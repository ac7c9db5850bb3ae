//! Tables of text.

use evermind_process::escape;
use unicode_width::UnicodeWidthStr as _;

/// Formats rows under a header, in left-aligned columns two spaces apart.
pub(crate) fn render(header: &[&str], rows: &[Vec<String>]) -> String {
    let header = header.iter().map(|cell| (*cell).to_owned()).collect();
    // Escaped here, because that changes the width.
    let escaped = |row: &Vec<String>| row.iter().map(|cell| escape::line(cell)).collect();
    let lines = std::iter::once(&header).chain(rows).map(escaped);
    let lines: Vec<Vec<String>> = lines.collect();
    let widths: Vec<usize> = (0..header.len())
        .map(|column| lines.iter().map(|line| line[column].width()).max())
        .map(Option::unwrap_or_default)
        .collect();
    let mut text = String::new();
    for line in lines {
        let cells = line.iter().zip(&widths);
        let padded = cells.map(|(cell, width)| cell.clone() + &" ".repeat(width - cell.width()));
        text.push_str(padded.collect::<Vec<_>>().join("  ").trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn columns_line_up_by_display_width() {
        let rows = [
            vec!["é".to_owned(), "x".to_owned()],
            vec!["日本".to_owned(), "y".to_owned()],
            vec!["long".to_owned(), String::new()],
        ];
        assert_eq!(
            super::render(&["A", "B"], &rows),
            "A     B\né     x\n日本  y\nlong\n"
        );
    }

    #[test]
    fn a_cell_cannot_add_a_row() {
        let rows = [vec!["a\nb".to_owned(), "x".to_owned()]];
        assert_eq!(
            super::render(&["A", "B"], &rows),
            "A         B\na\\u000ab  x\n"
        );
    }
}
