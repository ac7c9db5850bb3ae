//! Renders the screen.

use std::time::Duration;

use evermind_client::{ClusterInfo, Code, LockInfo};
use evermind_process::escape;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Style, Stylize as _};
use ratatui::text::{Line, Text};
use ratatui::widgets::{Block, Borders, Row, Sparkline, Table};

use super::picture::Picture;
use crate::admin::cluster::quorum::Quorum;
use crate::admin::cluster::views::{self, View};
use crate::cli::duration;
use crate::lock::show::owners;

/// Leaves room for the other columns on a terminal with 80 columns.
const NAME_WIDTH_MAX: u16 = 19;

pub(super) fn draw(frame: &mut Frame<'_>, picture: &Picture) {
    let nodes = u16::try_from(picture.nodes.len()).unwrap_or(u16::MAX);
    let areas = Layout::vertical([
        Constraint::Length(2),
        Constraint::Length(if frame.area().height > 30 { 6 } else { 3 }),
        Constraint::Length(nodes.saturating_add(2)),
        Constraint::Min(3),
        Constraint::Length(1),
    ]);
    let [top, grants, members, locks, bottom] = areas.areas(frame.area());
    frame.render_widget(summary(picture), top);
    draw_grants(frame, grants, picture);
    frame.render_widget(node_table(&picture.nodes), members);
    frame.render_widget(lock_table(picture), locks);
    frame.render_widget(Line::from("press q to quit").dim(), bottom);
}

fn summary(picture: &Picture) -> Text<'static> {
    let state = match (views::mixed(&picture.nodes), Quorum::of(&picture.nodes)) {
        (Some(failure), _) => Line::from(escape::line(&failure.message)).fg(Color::Red),
        (None, Some(quorum)) if quorum.agree < quorum.majority => {
            Line::from(format!("No majority: {quorum}. No locks can be granted.")).fg(Color::Red)
        }
        (None, Some(quorum)) => Line::from(format!("{quorum}.")),
        (None, None) => {
            Line::from("Cannot determine whether a majority is up: list all nodes in --url.")
                .fg(Color::Yellow)
        }
    };
    let (median, slow) = picture.read_times();
    let waiting: u64 = picture.locks.iter().map(|lock| lock.waiting).sum();
    let more = if picture.has_more { " or more" } else { "" };
    let numbers = match &picture.trouble {
        Some(trouble) => Line::from(escape::line(trouble)).fg(Color::Red),
        None => Line::from(format!(
            "locks held: {}{more}; waiting clients: {waiting}; read latency: p50 {}, p99 {}",
            picture.locks.len(),
            ms(median),
            ms(slow)
        )),
    };
    Text::from(vec![state, numbers])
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

fn escaped_row(cells: [String; 6]) -> Row<'static> {
    Row::new(cells.map(|cell| escape::line(&cell)))
}

/// Returns the name of the responding node, or its id if it has no name.
fn name(node: &ClusterInfo) -> String {
    let own = node.members.iter().find(|member| member.id == node.id);
    let name = own
        .map(|member| &member.name)
        .filter(|name| !name.is_empty());
    name.cloned().unwrap_or_else(|| node.id.to_string())
}

fn node_table(nodes: &[View]) -> Table<'static> {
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
        let row = escaped_row(cells);
        if view.is_err() {
            row.fg(Color::Red)
        } else {
            row
        }
    };
    let longest = views::known(nodes).map(|node| name(node).len()).max();
    let name_width = u16::try_from(longest.unwrap_or_default()).unwrap_or(u16::MAX);
    let widths = [name_width.clamp(4, NAME_WIDTH_MAX), 10, 6, 12, 8].map(Constraint::Length);
    let widths = widths.into_iter().chain([Constraint::Min(20)]);
    let header = Row::new(["NODE", "ROLE", "TERM", "APPLIED", "LAG", "ADDRESS"]).bold();
    Table::new(nodes.iter().map(row), widths)
        .header(header)
        .block(Block::new().borders(Borders::TOP).title(" nodes "))
}

fn lock_table(picture: &Picture) -> Table<'static> {
    let row = |lock: &LockInfo| {
        let (held, grants) = picture.of(lock);
        escaped_row([
            lock.key.clone(),
            owners(lock),
            lock.waiting.to_string(),
            duration::show(held.as_secs() * 1_000),
            duration::show(lock.expires_in_ms),
            grants.to_string(),
        ])
    };
    let widths = [Constraint::Fill(3), Constraint::Fill(1)];
    let widths = widths
        .into_iter()
        .chain([8, 10, 10, 7].map(Constraint::Length));
    let header = Row::new(["LOCK", "HOLDER", "WAITING", "HELD", "LEFT", "GRANTS"]).bold();
    Table::new(picture.locks.iter().map(row), widths)
        .header(header)
        .block(
            Block::new()
                .borders(Borders::TOP)
                .title(" locks: HELD and GRANTS count since top was started "),
        )
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use evermind_client::{LockEvent, LocksPage};
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    use super::*;

    fn picture() -> Picture {
        let mut picture = Picture::default();
        let event: LockEvent =
            serde_json::from_str(r#"{"type":"granted","key":"busy","fencingToken":7}"#).unwrap();
        for grants in 1..30 {
            picture.begin();
            (0..grants).for_each(|_| picture.see(&event));
        }
        picture.begin();
        let lock = |key: &str, waiting: u64, token: u64| {
            format!(
                r#"{{"key":"{key}","fencingToken":{token},"expiresIn":9000,"waiting":{waiting},"fifo":false,"owner":"ann"}}"#
            )
        };
        let locks = [lock("idle\u{202e}", 0, 3), lock("busy", 12, 7)].join(",");
        let page = format!(r#"{{"locks":[{locks}],"cursor":null}}"#);
        let page: LocksPage = serde_json::from_str(&page).unwrap();
        picture.read(page, Duration::from_millis(2));
        picture
    }

    fn screen(width: u16, height: u16) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| draw(frame, &picture())).unwrap();
        terminal.backend().to_string()
    }

    #[test]
    fn everything_fits_into_a_small_and_a_large_terminal() {
        for (width, height) in [(80, 24), (200, 50)] {
            let screen = screen(width, height);
            let at = |what: &str| {
                let line = screen.lines().position(|line| line.contains(what));
                line.unwrap_or_else(|| panic!("{what}: {screen}"))
            };
            assert!(at("locks held: 2; waiting clients: 12") < at("grants: 29 in the last second"));
            // The lock with the longest queue comes first.
            assert!(at("busy") < at("idle"), "{screen}");
            assert!(at(r"idle\u202e") < at("press q to quit"));
        }
    }

    #[test]
    fn a_tiny_terminal_breaks_nothing() {
        for (width, height) in [(1, 1), (10, 3), (20, 8)] {
            screen(width, height);
        }
    }
}
