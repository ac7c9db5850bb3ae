//! Renders the table of locks.

use evermind_process::escape;
use ratatui::Frame;
use ratatui::layout::Rect;
use ratatui::style::{Color, Style, Stylize as _};
use ratatui::widgets::{Block, Borders, Paragraph};

use super::columns::{Cells, Columns, cut};
use crate::cli::duration;
use crate::top::list::{LockList, LockRow, Sort};

/// The columns, with the order that each one selects.
const COLUMNS: [(&str, Sort); 6] = [
    ("LOCK", Sort::Key),
    ("HOLDER", Sort::Holder),
    ("WAITING", Sort::Waiting),
    ("HELD", Sort::Held),
    ("LEFT", Sort::Left),
    ("GRANTS", Sort::Grants),
];

pub(super) fn draw(frame: &mut Frame<'_>, area: Rect, list: &mut LockList) {
    // The border and the header take two lines.
    list.scroll(area.height.saturating_sub(2).into());
    let title = cut(&title(list), area.width.into());
    let block = Block::new().borders(Borders::TOP).title(title);
    if list.is_loaded && list.shown_count() == 0 && !list.filter().is_empty() {
        let text = "No key or owner contains this text. Esc clears the filter.";
        return frame.render_widget(Paragraph::new(text.dim()).block(block), area);
    }
    let header = COLUMNS.map(|(name, column)| match list.order() {
        (sort, true) if sort == column => format!("{name}▼"),
        (sort, false) if sort == column => format!("{name}▲"),
        _ => name.to_owned(),
    });
    // The widths do not depend on the visible rows, so that scrolling does not move the columns.
    let [key, holder, left] = list.widths();
    let columns = Columns::new(
        [
            key.max(5),
            holder.max("(not listed)".len()),
            8,
            7,
            left.max(6),
            7,
        ],
        [0, 1],
        area.width,
    );
    let rows = list.visible().map(|row| cells(list, row));
    let table = columns.table(header.each_ref().map(String::as_str), rows);
    frame.render_widget(table.block(block), area);
}

fn title(list: &LockList) -> String {
    let (range, count) = (list.visible_range(), list.shown_count());
    let mut title = if range.is_empty() {
        " locks".to_owned()
    } else {
        format!(" locks {}-{} of {count}", range.start + 1, range.end)
    };
    if !list.filter().is_empty() {
        title = format!("{title} with \"{}\"", escape::line(list.filter()));
    }
    if !list.is_loaded {
        format!("{title}; not all are read yet ")
    } else if list.has_more {
        format!("{title}; there are more: use --prefix ")
    } else {
        format!("{title}; GRANTS counts since top was started ")
    }
}

fn cells(list: &LockList, row: &LockRow) -> Cells<6> {
    let lock = &row.lock;
    let mut cells = [
        row.key.clone(),
        row.holder.clone(),
        lock.waiting.to_string(),
        time(lock.held_for_ms),
        duration::left(lock.expires_in_ms, lock.no_expiry),
        row.grants.to_string(),
    ];
    let mut style = Style::new();
    if row.is_gone {
        cells[1] = format!("({})", list.gone_label());
        cells[2..5].fill("-".to_owned());
    } else if lock.waiting > 0 {
        style = style.fg(Color::Yellow);
    }
    if list.is_selected(row) {
        style = style.reversed();
    }
    (cells, style)
}

/// Formats a time in ms that may be absent.
pub(super) fn time(ms: Option<u64>) -> String {
    ms.map_or_else(|| "-".to_owned(), duration::show)
}
