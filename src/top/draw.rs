//! Renders the screen.

pub(super) mod columns;
mod details;
mod locks;

use std::time::Duration;

use evermind_client::{ClusterInfo, Code};
use evermind_process::escape;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Style, Stylize as _};
use ratatui::text::{Line, Text};
use ratatui::widgets::{Block, Borders, Sparkline, Table};

use self::columns::{Columns, cut};
use super::keys;
use super::picture::Picture;
use crate::admin::cluster::quorum::Quorum;
use crate::admin::cluster::reach;
use crate::admin::cluster::views::{self, View};
use crate::freeze::show::{label, sentence};

/// On a terminal with fewer lines, the details of a lock replace the chart and the nodes.
const TALL: u16 = 36;

pub(super) fn draw(frame: &mut Frame<'_>, picture: &mut Picture) {
    let height = frame.area().height;
    let nodes = u16::try_from(picture.nodes.len()).unwrap_or(u16::MAX);
    let nodes = nodes.saturating_add(2);
    let (grants, nodes, details) = match (picture.locks.selected(), height >= TALL) {
        (None, true) => (6, nodes, 0),
        (None, false) => (3, nodes, 0),
        (Some(_), true) => (6, nodes, height / 4),
        (Some(_), false) => (0, 0, height * 2 / 5),
    };
    let summary = summary(picture, frame.area().width);
    let areas = Layout::vertical([
        Constraint::Length(summary.height().try_into().unwrap_or(u16::MAX)),
        Constraint::Length(grants),
        Constraint::Length(nodes),
        Constraint::Min(3),
        Constraint::Length(details),
        Constraint::Length(1),
    ]);
    let [top, grants, members, locks, details, bottom] = areas.areas(frame.area());
    frame.render_widget(summary, top);
    draw_grants(frame, grants, picture);
    frame.render_widget(node_table(&picture.nodes, members.width), members);
    locks::draw(frame, locks, &mut picture.locks);
    details::draw(frame, details, picture);
    frame.render_widget(hints(picture, bottom.width), bottom);
}

fn hints(picture: &Picture, width: u16) -> Line<'static> {
    const TYPING: &str = "  Enter done  Esc clear";
    if !picture.is_typing {
        return Line::from(cut(keys::HINTS, width.into())).dim();
    }
    let filter = format!("key or owner: {}_", escape::line(picture.locks.filter()));
    let filter = cut(&filter, usize::from(width).saturating_sub(TYPING.len()));
    Line::from(vec![filter.into(), TYPING.dim()])
}

fn summary(picture: &Picture, width: u16) -> Text<'static> {
    let line = |text: &str| Line::from(cut(&escape::line(text), width.into()));
    let state = match (views::mixed(&picture.nodes), Quorum::of(&picture.nodes)) {
        _ if picture.nodes.is_empty() => line("Connecting."),
        (Some(failure), _) => line(&failure.message).fg(Color::Red),
        (None, Some(quorum)) if quorum.agree < quorum.majority => {
            line(&format!("No majority: {quorum}. No locks can be granted.")).fg(Color::Red)
        }
        (None, Some(quorum)) => line(&format!("{quorum}.")),
        (None, None) => {
            line("Cannot determine whether a majority is up: the leader has not responded.")
                .fg(Color::Yellow)
        }
    };
    let (median, slow) = picture.read_times();
    let waiting: u64 = picture.locks.held().map(|lock| lock.waiting).sum();
    let more = if picture.locks.has_more { "+" } else { "" };
    let numbers = match &picture.trouble {
        Some(trouble) => line(trouble).fg(Color::Red),
        None => line(&format!(
            "locks held: {}{more}; waiting: {waiting}; read latency: p50 {}, p99 {}",
            picture.locks.held().count(),
            ms(median),
            ms(slow)
        )),
    };
    let mut text = Text::from(vec![state, numbers]);
    if let Some(warning) = reach::warning(&picture.nodes) {
        text.push_line(line(&format!("Warning: {warning}.")).fg(Color::Yellow));
    }
    if !picture.deadlocks.is_empty() {
        let keys = picture.deadlocks.join(", ");
        let deadlocks = format!("DEADLOCK (see `evermind lock show KEY`): {keys}");
        text.push_line(line(&deadlocks).fg(Color::Red));
    }
    let frozen = match picture.freezes.as_slice() {
        [] => return text,
        [only] => format!("FREEZE: {}", sentence(only)),
        several => {
            let mut targets: Vec<_> = several
                .iter()
                .map(|freeze| label(freeze.target()))
                .collect();
            targets.dedup();
            format!(
                "FREEZES (see `evermind freeze list`): {}",
                targets.join(", ")
            )
        }
    };
    text.push_line(line(&frozen).fg(Color::Cyan));
    text
}

fn ms(time: Duration) -> String {
    format!("{:.1} ms", time.as_secs_f64() * 1_000.0)
}

fn draw_grants(frame: &mut Frame<'_>, area: Rect, picture: &Picture) {
    // Skip the current second, which is incomplete.
    let newest = picture.grants.iter().rev().skip(1).copied();
    let shown: Vec<u64> = newest.take(area.width.into()).collect();
    let last = shown.first().copied().unwrap_or_default();
    let title = format!(" grants: {last} in the last second ");
    let block = Block::new().borders(Borders::TOP).title(title);
    let sparkline = Sparkline::default()
        .block(block)
        .data(shown.into_iter().rev())
        .style(Style::new().fg(Color::Cyan));
    frame.render_widget(sparkline, area);
}

/// Returns the name of the responding node, or its id if it has no name.
fn name(node: &ClusterInfo) -> String {
    let own = node.members.iter().find(|member| member.id == node.id);
    let name = own
        .map(|member| &member.name)
        .filter(|name| !name.is_empty());
    name.cloned().unwrap_or_else(|| node.id.to_string())
}

fn node_table(nodes: &[View], width: u16) -> Table<'static> {
    const HEADER: [&str; 6] = ["NODE", "ROLE", "TERM", "APPLIED", "LAG", "ADDRESS"];
    let leader = views::of_leader(nodes).map(|response| &response.value);
    let row = |(endpoint, view): &View| {
        let cells = match view {
            Ok(response) => {
                let node = &response.value;
                let members = leader.into_iter().flat_map(|leader| &leader.members);
                let member = members.into_iter().find(|member| member.id == node.id);
                let lag = member.and_then(|member| member.lag);
                [
                    name(node),
                    node.role.to_string(),
                    node.term.to_string(),
                    node.applied_index.to_string(),
                    lag.map_or_else(|| "-".to_owned(), |lag| lag.to_string()),
                    endpoint.to_string(),
                ]
            }
            Err(error) => {
                let is_empty = error.code() == Some(&Code::NoCluster);
                let role = if is_empty { "empty" } else { "no reply" };
                ["?", role, "-", "-", "-", &endpoint.to_string()].map(str::to_owned)
            }
        };
        let color = if view.is_err() {
            Color::Red
        } else {
            Color::Reset
        };
        (
            cells.map(|cell| escape::line(&cell)),
            Style::new().fg(color),
        )
    };
    let rows: Vec<_> = nodes.iter().map(row).collect();
    let columns = Columns::of(HEADER, &rows, [0, 5], width);
    (columns.table(HEADER, rows)).block(Block::new().borders(Borders::TOP).title(" nodes "))
}
