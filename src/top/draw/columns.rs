//! Tables that use the width of the terminal, and mark the text that they cut.

use ratatui::layout::Constraint;
use ratatui::style::{Style, Stylize as _};
use ratatui::widgets::{Row, Table};
use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

const GAP: u16 = 2;

/// The escaped cells of a row, and its style.
pub(super) type Cells<const N: usize> = ([String; N], Style);

/// The widths of a table's columns.
pub(super) struct Columns<const N: usize>([usize; N]);

impl<const N: usize> Columns<N> {
    /// Gives each column the width that it needs, except for the two `flexible` columns. These
    /// share the rest of `width`: each gets at least half of it, if it needs that much.
    pub(super) fn new(mut needs: [usize; N], flexible: [usize; 2], width: u16) -> Self {
        let [first, second] = flexible.map(|column| std::mem::take(&mut needs[column]));
        let fixed = needs.iter().sum::<usize>() + (N - 1) * usize::from(GAP);
        let rest = usize::from(width).saturating_sub(fixed);
        let first = first.min(rest.div_ceil(2).max(rest.saturating_sub(second)));
        needs[flexible[0]] = first;
        needs[flexible[1]] = second.min(rest - first);
        Self(needs)
    }

    /// Works like [`Self::new`], with the needs of these cells.
    pub(super) fn of(
        header: [&str; N],
        rows: &[Cells<N>],
        flexible: [usize; 2],
        width: u16,
    ) -> Self {
        let need = |column: usize| {
            let widths = rows.iter().map(|(cells, _)| cells[column].width());
            widths.fold(header[column].width(), usize::max)
        };
        Self::new(std::array::from_fn(need), flexible, width)
    }

    pub(super) fn table(
        &self,
        header: [&str; N],
        rows: impl IntoIterator<Item = Cells<N>>,
    ) -> Table<'static> {
        let row = |cells: [&str; N]| {
            Row::new((cells.into_iter().zip(self.0)).map(|(cell, width)| cut(cell, width)))
        };
        let rows = (rows.into_iter())
            .map(|(cells, style)| row(cells.each_ref().map(String::as_str)).style(style));
        let widths = (self.0).map(|width| Constraint::Length(width.try_into().unwrap_or(u16::MAX)));
        (Table::new(rows, widths).column_spacing(GAP)).header(row(header).bold())
    }
}

/// Shortens `text` to `width` terminal columns by replacing its middle with `…`. Similar keys and
/// owners often differ only at their ends.
pub(in crate::top) fn cut(text: &str, width: usize) -> String {
    if text.width() <= width {
        return text.to_owned();
    }
    let Some(room) = width.checked_sub(1) else {
        return String::new();
    };
    let head = bytes_within(text.chars(), room / 2);
    let tail = bytes_within(
        text.chars().rev(),
        room.saturating_sub(text[..head].width()),
    );
    format!("{}…{}", &text[..head], &text[text.len() - tail..])
}

/// Returns the length in bytes of the first characters that fit into `width` terminal columns.
fn bytes_within(characters: impl Iterator<Item = char>, width: usize) -> usize {
    let mut used = 0;
    let fitting = characters.take_while(|character| {
        used += character.width().unwrap_or_default();
        used <= width
    });
    fitting.map(char::len_utf8).sum()
}
