//! Renders the holders and the queue of the selected lock.

use evermind_client::{LockInfo, Metadata, SharedHolder, WaiterInfo};
use evermind_process::escape;
use ratatui::Frame;
use ratatui::layout::Rect;
use ratatui::style::{Color, Style};
use ratatui::widgets::{Block, Borders};

use super::columns::{Cells, Columns, cut};
use super::locks::time;
use crate::cli::duration;
use crate::cli::plural::count;
use crate::top::picture::Picture;

const HEADER: [&str; 5] = ["STATE", "OWNER", "FOR", "NUMBER", "DETAILS"];

pub(super) fn draw(frame: &mut Frame<'_>, area: Rect, picture: &Picture) {
    let Some(row) = picture.locks.selected() else {
        return;
    };
    let block = |state: &str| {
        let room = usize::from(area.width).saturating_sub(state.len() + " :  ".len());
        let title = format!(" {}: {state} ", cut(&row.key, room));
        Block::new().borders(Borders::TOP).title(title)
    };
    if row.is_gone {
        return frame.render_widget(block(picture.locks.gone_label()), area);
    }
    let lock = &row.lock;
    let holder_count = lock.holder_count.unwrap_or(1);
    let waiters = (1..).zip(picture.waiters_of(lock)).map(waiter).collect();
    // The border and the header take two lines. Holders and waiters share the others.
    let lines = u64::from(area.height.saturating_sub(2));
    let holder_lines = holder_count.min((lines / 2).max(lines.saturating_sub(lock.waiting)));
    let mut rows = first(holders(lock), holder_count, holder_lines);
    rows.extend(first(waiters, lock.waiting, lines - holder_lines));
    let table = Columns::of(HEADER, &rows, [1, 4], area.width).table(HEADER, rows);
    frame.render_widget(table.block(block(&state(lock))), area);
}

fn state(lock: &LockInfo) -> String {
    let holders = count(lock.holder_count.unwrap_or(1), "holder");
    let held = match (lock.delay_ms, lock.mode.permits, lock.mode.limit) {
        (Some(ms), ..) => format!("expired, in its lock delay for {}", duration::show(ms)),
        (_, Some(permits), Some(limit)) => {
            format!("{holders} with {permits} of {}", count(limit, "permit"))
        }
        _ if lock.holder_count.is_some() => format!("shared by {holders}"),
        _ => holders,
    };
    format!("{held}, {} waiting", lock.waiting)
}

/// Fits the first of `total` rows into `lines`. The last line counts the omitted rows.
fn first(mut rows: Vec<Cells<5>>, total: u64, lines: u64) -> Vec<Cells<5>> {
    let limit = |lines: u64| usize::try_from(lines).unwrap_or(usize::MAX);
    rows.truncate(limit(total.min(lines)));
    if rows.len() < limit(total) && lines > 0 {
        rows.truncate(limit(lines - 1));
        let more = format!("{} more", limit(total) - rows.len());
        let cells = ["…", &more, "", "", ""].map(str::to_owned);
        rows.push((cells, Style::new().dim()));
    }
    rows
}

fn holders(lock: &LockInfo) -> Vec<Cells<5>> {
    let holders = crate::lock::show::holders(lock);
    let row = |holder: &SharedHolder| {
        let state = match (lock.delay_ms, holder.released) {
            (Some(_), _) => "expired",
            (None, true) if holder.forced => "broken",
            (None, true) => "released",
            (None, false) => "holds",
        };
        let cells = [
            state.to_owned(),
            holder.owner.clone().unwrap_or_else(|| "-".to_owned()),
            time(holder.held_for_ms),
            format!("token {}", holder.fencing_token),
            joined([
                holder.permits.map(|permits| count(permits, "permit")),
                lock.keys.as_deref().map(all_keys),
                lock.any_of.as_deref().map(pool),
                holder.metadata.as_ref().map(json),
            ]),
        ];
        (cells.map(|cell| escape::line(&cell)), Style::new())
    };
    holders.iter().map(row).collect()
}

fn waiter((position, waiter): (u64, &WaiterInfo)) -> Cells<5> {
    let cells = [
        format!("waits #{position}"),
        waiter.owner.clone().unwrap_or_else(|| "-".to_owned()),
        duration::show(waiter.waited_ms),
        format!("ticket {}", waiter.ticket),
        joined([
            (!waiter.connected).then(|| "disconnected".to_owned()),
            waiter.suspended.then(|| "suspended by a freeze".to_owned()),
            waiter.mode.mode.as_ref().map(ToString::to_string),
            waiter.mode.permits.map(|permits| count(permits, "permit")),
            waiter.keys.as_deref().map(all_keys),
            waiter.any_of.as_deref().map(pool),
            waiter.metadata.as_ref().map(json),
        ]),
    ];
    let style = Style::new().fg(Color::Yellow);
    (cells.map(|cell| escape::line(&cell)), style)
}

fn joined<const N: usize>(parts: [Option<String>; N]) -> String {
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

fn all_keys(keys: &[String]) -> String {
    format!("keys {}", keys.join(", "))
}

fn pool(members: &[String]) -> String {
    format!("any of {}", members.join(", "))
}

fn json(metadata: &Metadata) -> String {
    serde_json::Value::Object(metadata.clone()).to_string()
}
