//! The time and the node of a call's next attempt. See rule 3 in `docs/reference/clients.md`.

use std::sync::Arc;

use super::in_flight::InFlight;
use super::{HedgedCall, Reason};
use crate::clock::Moment;
use crate::error::Error;
use crate::node::Node;
use crate::telemetry::TelemetryEvent;

/// The maximum number of open requests of a waiting acquire, and of any call to a sole node.
const OPEN_MAX: usize = 3;

impl HedgedCall<'_> {
    /// Returns the time of the next attempt. It moves later when a queued attempt is sent.
    pub(super) fn next_at(&self) -> Moment {
        let hedge_at = || self.in_flight.last().map(|latest| self.hedge_at(latest));
        let due = self.retry_at.or_else(hedge_at);
        due.map_or(self.not_before, |due| due.max(self.not_before))
    }

    fn hedge_at(&self, latest: &InFlight) -> Moment {
        if !self.call.is_hedged() {
            return self.limit;
        }
        let (nodes, open) = (self.nodes.route.len(), self.in_flight.len());
        let usual = match nodes {
            1 => self.nodes.hedge_after(&self.call, 1) * 2,
            _ => self.nodes.hedge_after(&self.call, open),
        };
        let Some(wait) = self.wait() else {
            return latest.started().plus(usual);
        };
        // A wait at a frozen node looks like any other wait, so a second node gets it soon.
        let is_covered = latest.ticket.is_waiting() && (open > 1 || nodes == 1);
        let delay = if is_covered {
            wait.replace_after(nodes)
        } else {
            usual
        };
        latest.started().plus(delay).min(wait.overdue_at())
    }

    pub(super) fn on_timer(&mut self) -> Result<(), Error> {
        let now = Moment::now();
        if now >= self.limit {
            return Err(self.give_up());
        }
        if now < self.next_at() {
            return Ok(());
        }
        // 1. Find out why the latest attempt has no outcome.
        let is_retry = self.retry_at.take().is_some();
        let mut is_successor = false;
        if let Some(latest) = self.in_flight.last_mut().filter(|_| !is_retry) {
            // An attempt that only waits for the retry budget reveals nothing about its node.
            let is_late = !latest.is_unsent() || latest.node.is_full(self.call.lane);
            if latest.ticket.is_waiting() {
                is_successor = true;
                self.has_position = true;
            } else if is_late && !std::mem::replace(&mut latest.is_late, true) {
                self.nodes.route.mark_slow(&latest.node);
            }
        }
        // 2. An attempt that is still queued moves, instead of getting a copy.
        if let Some(latest) = self.in_flight.last().filter(|latest| latest.is_unsent()) {
            match self.unused_node().filter(|_| latest.is_late) {
                Some(node) => self.move_to(node),
                None => self.postpone(now),
            }
            return Ok(());
        }
        // 3. Send a copy, or the next operation of a long wait.
        if let Some(next) = self.queued.as_mut().and_then(|queued| queued.renew(now)) {
            self.continue_as(next)?;
        }
        if is_successor && self.in_flight.len() >= OPEN_MAX {
            self.in_flight.remove(0);
        }
        let Some(node) = self.next_node(is_retry) else {
            self.postpone(now);
            return Ok(());
        };
        // A NAT that has dropped the unanswered request's connection has dropped the others too.
        if let Some(latest) = self.in_flight.last() {
            node.close_idle_before(self.call.lane, latest.started());
        }
        if !is_successor {
            let endpoint = node.endpoint();
            self.nodes.hook.record(&TelemetryEvent::Retry { endpoint });
        }
        self.send(node, Reason::Repeat);
        Ok(())
    }

    /// Moves an attempt that is queued for a slow node, if another node is not slow.
    pub(super) fn leave_slow_node(&mut self) {
        let route = &self.nodes.route;
        let is_stuck = |latest: &InFlight| latest.is_unsent() && route.is_slow(&latest.node);
        if self.in_flight.last().is_some_and(is_stuck)
            && let Some(node) = self.unused_node().filter(|node| !route.is_slow(node))
        {
            self.move_to(node);
        }
    }

    /// Withdraws the latest attempt, and queues it for `node`. It still counts as a try, because
    /// another thread may be sending it.
    fn move_to(&mut self, node: Arc<Node>) {
        let is_charged = self
            .in_flight
            .pop()
            .is_some_and(|latest| latest.ticket.is_charged);
        self.send(
            node,
            if is_charged {
                Reason::Repeat
            } else {
                Reason::First
            },
        );
    }

    fn postpone(&mut self, now: Moment) {
        self.not_before = now.plus(self.nodes.hedge_after(&self.call, 1) / 4);
    }

    fn unused_node(&self) -> Option<Arc<Node>> {
        self.node_without(|_| true)
    }

    fn node_without(&self, counts: impl Fn(&InFlight) -> bool) -> Option<Arc<Node>> {
        self.nodes.route.next(|node| {
            let is_there = |request: &InFlight| Arc::ptr_eq(&request.node, node) && counts(request);
            !self.in_flight.iter().any(is_there)
        })
    }

    /// Selects the node for a retry or a hedge. `None` if the call has enough open requests.
    fn next_node(&self, is_retry: bool) -> Option<Arc<Node>> {
        let route = &self.nodes.route;
        let has_room = self.in_flight.len() < OPEN_MAX;
        if self.wait().is_some() && !has_room {
            return None;
        }
        let is_latest = |request: &InFlight| {
            self.in_flight
                .last()
                .is_some_and(|latest| std::ptr::eq(latest, request))
        };
        let waiting = self.in_flight.iter().filter(|it| it.ticket.is_waiting());
        let is_covered = waiting.count() > 1;
        self.unused_node()
            // Otherwise every waiter would retry a dead node for ever, and send no successor.
            .filter(|node| !(is_retry && is_covered && route.is_slow(node)))
            // A wait keeps its position only if a new request arrives before the old request ends.
            .or_else(|| {
                self.node_without(|request| !request.ticket.is_waiting() || is_latest(request))
            })
            // A sole address may be a proxy that chooses another node for each connection.
            .or_else(|| (has_room && route.len() == 1).then(|| route.first()))
    }
}
