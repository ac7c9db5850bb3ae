//! The commands of the scripts, and the output of their effects.
//!
//! A command is `[@TIME] NAME WORDS… [option=value]…`. `@TIME` sets the cluster time of this entry
//! and of those after it. Options of every entry: `op=NODE/INCARNATION/SEQUENCE` (default: node 1,
//! incarnation 1, the next sequence) or `op=none`, `answered=SEQUENCE`, `term=TERM` of the stamp
//! (the entries' own is 7), `caller=KEY`, `wall=MS` of the stamp, from there on.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use evermind_lock::audit::AuditEvent;
use evermind_lock::command::{
    Action, Attachment, AuditId, Command, Description, LicenceId, LockMode, OpId, Operation, Stamp,
};
use evermind_lock::lineage::Lineage;
use evermind_lock::lock_event::LockEvent;
use evermind_lock::member::Member;
use evermind_lock::names::Key;
use evermind_lock::outcome::{Event, Outcome};
use evermind_lock::record::RecordKey;
use evermind_lock::table::{
    ApplyBudget, AttachmentState, EntryContext, LockTable, Restoration, TableView,
};
use evermind_lock::view::{PageSize, WaiterView, WaitersPage};

use crate::formats::{Samples, decoded};
use crate::support::actions::{action, login, session};
use crate::support::line::{Line, number, op};
use crate::text::{decision_text, licence_text, outcome_text};

const TERM: u64 = 7;

pub(crate) struct Script {
    table: LockTable,
    apply_budget: ApplyBudget,
    log_index: u64,
    cluster_ms: u64,
    wall_ms: u64,
    /// The next sequence of node 1, incarnation 1.
    sequence: u64,
    lock_events: Vec<LockEvent>,
    pub(crate) samples: Samples,
}

impl Script {
    /// A table with two API keys: 1 for the tenant `acme`, and 2 for `beta`.
    pub(crate) fn new() -> Self {
        let mut script = Self {
            table: LockTable::new(),
            apply_budget: ApplyBudget::default(),
            log_index: 0,
            cluster_ms: 0,
            wall_ms: 0,
            sequence: 1,
            lock_events: Vec::new(),
            samples: Samples::default(),
        };
        for line in ["add-key 1 acme", "add-key 2 beta"] {
            script.run(line).unwrap();
        }
        script.log_index = 0;
        script
    }

    /// Runs one line. Returns its output.
    pub(crate) fn run(&mut self, text: &str) -> Result<String, String> {
        let mut line = Line {
            words: Vec::new(),
            options: BTreeMap::new(),
        };
        for word in text.split_whitespace() {
            if let Some(time) = word.strip_prefix('@') {
                self.cluster_ms = number(time)?;
            } else if let Some(time) = word.strip_prefix("wall=") {
                self.wall_ms = number(time)?;
            } else if let Some((name, value)) = word.split_once('=') {
                line.options.insert(name, value);
            } else {
                line.words.push(word);
            }
        }
        match self.read(&line)? {
            Some(read) => Ok(read),
            None => self.enter(&line),
        }
    }

    /// Applies a log entry.
    fn enter(&mut self, line: &Line<'_>) -> Result<String, String> {
        let action = action(line)?;
        let operation = match &action {
            _ if line.options.get("op") == Some(&"none") => None,
            Action::Extend(_) | Action::Release(_) | Action::Conditional(_) => {
                Some(self.operation(line)?)
            }
            acquire if acquire.as_acquire().is_some() => Some(self.operation(line)?),
            _ if line.options.contains_key("op") => Some(self.operation(line)?),
            _ => None,
        };
        self.samples.add(&action);
        self.log_index += 1;
        let at = EntryContext {
            log_index: self.log_index,
            term: TERM,
            stamp: Some(Stamp {
                cluster_ms: self.cluster_ms,
                term: line.option("term", TERM)?,
                wall_ms: self.wall_ms,
            }),
        };
        let mut events = Vec::new();
        let decision = self
            .table
            .apply(at, Command { operation, action }, &mut events);
        self.table.check_invariants();
        self.samples.add(&decision.outcome);
        if let Outcome::Refused(refusal) = &decision.outcome {
            self.samples.add(refusal);
        }
        for (key, record) in self.table.view().into_records() {
            self.samples.add(&key);
            self.samples.add(&record);
        }
        self.lock_events.extend(self.table.take_lock_events());
        let mut out = format!("#{}", self.log_index);
        if let Some(Operation { id, .. }) = operation {
            write!(out, " {}/{}/{}", id.node, id.incarnation, id.sequence).unwrap();
        }
        writeln!(out, ": {}", decision_text(self.log_index, &decision)).unwrap();
        for event in events {
            match event {
                Event::WaitEnded {
                    operation:
                        OpId {
                            node,
                            incarnation,
                            sequence,
                        },
                    outcome,
                    ..
                } => writeln!(
                    out,
                    "   {node}/{incarnation}/{sequence}: {}",
                    outcome_text(&outcome)
                ),
                Event::Detached {
                    operation:
                        OpId {
                            node,
                            incarnation,
                            sequence,
                        },
                } => writeln!(out, "   {node}/{incarnation}/{sequence}: detached"),
            }
            .unwrap();
        }
        Ok(out)
    }

    fn operation(&mut self, line: &Line<'_>) -> Result<Operation, String> {
        let id = match line.options.get("op") {
            Some(text) => op(text)?,
            None => OpId {
                node: 1,
                incarnation: 1,
                sequence: self.sequence,
            },
        };
        if (id.node, id.incarnation) == (1, 1) {
            self.sequence = self.sequence.max(id.sequence + 1);
        }
        let answered_below = line.option("answered", 1)?;
        Ok(Operation { id, answered_below })
    }

    /// Runs a command that only reads.
    fn read(&mut self, line: &Line<'_>) -> Result<Option<String>, String> {
        let read = match line.word(0)? {
            "lock" => lock_text(&self.table, line)?,
            // The events since the last `events` command.
            "events" => {
                let events = self.lock_events.drain(..).map(|event| event_text(&event));
                events.collect::<Vec<_>>().join("\n")
            }
            "stage" => crate::support::stages::text(&self.table, line)?,
            "waiters" => {
                let limit = usize::try_from(line.option("limit", 100)?).unwrap();
                let after = line.option("after", 0)?;
                waiters_text(&self.table.waiters(&line.resource(1)?, after, limit))
            }
            "reservation" => format!("{:?}", self.table.reservation(&line.resource(1)?)),
            "sessions" => sessions_text(&self.table, line)?,
            "report" => format!("{:?}", self.table.session_report(session(line.number(1)?))),
            "locks" => listing_text(&self.table, line)?,
            "attachment" => {
                let Attachment {
                    operation,
                    resource,
                    holder,
                } = line.attachment()?;
                match self.table.attachment(operation, &resource, &holder) {
                    AttachmentState::Holds(granted) => outcome_text(&Outcome::Granted(granted)),
                    other => format!("{other:?}").to_lowercase(),
                }
            }
            "logged-out" => logout_text(&self.table, line)?,
            "clients" => self.table.clients().to_string(),
            "attached-nodes" => format!("{:?}", self.table.attached_nodes().collect::<Vec<_>>()),
            "status" => format!(
                "now {} next deadline {:?} leases {} waiting {} idempotency keys {}",
                self.table.now_ms(),
                self.table.next_deadline_ms(),
                self.table.live_leases(),
                self.table.waiting(),
                self.table.idempotency_keys(),
            ),
            "stored" => stored_text(&self.table),
            "audit" => audit_text(&self.table, line)?,
            "cluster" => cluster_text(&self.table),
            "names" => names_text(&self.table),
            "key" => format!("{:?}", self.table.api_key(&line.hash(1)?)),
            "licence-key" => {
                let found = self.table.licence_key(&line.hash(1)?);
                format!("{:?}", found.map(|found| found.status))
            }
            "licence" => match self.table.licence(LicenceId(line.number(1)?), 0) {
                Some(licence) => licence_text(&licence),
                None => "no such licence".to_owned(),
            },
            "freezes" => crate::support::freezes::listing_text(&self.table, line)?,
            "rules" => crate::support::trust_rules::rules_text(&self.table),
            "keys-of" => format!("{:?}", self.table.api_keys_of(LicenceId(line.number(1)?))),
            "changes" => {
                let changes = self.table.take_changes();
                format!("{:?}", changes.keys().collect::<Vec<_>>())
            }
            "budget" => {
                let number = |at| u32::try_from(line.number(at)?).map_err(|e| e.to_string());
                self.apply_budget = ApplyBudget {
                    expire: number(1)?,
                    command: number(2)?,
                };
                let table = std::mem::take(&mut self.table);
                self.table = table.with_budget(self.apply_budget);
                format!("{:?}", self.apply_budget)
            }
            "restore" => {
                let view = self.table.view();
                let table = LockTable::restore(view.records().map(|record| decoded(&record)));
                let table = table.map_err(|e| e.to_string())?;
                table.check_invariants();
                assert_eq!(table, self.table);
                self.table = table.with_budget(self.apply_budget);
                format!("{} records", view.count())
            }
            "new-cluster" => {
                let restoration = Restoration {
                    token_floor: line.number(1)?,
                    hold_off_ms: line.number(2)?,
                };
                let view = admitting(self.table.view(), line);
                let (node, longest_ms) = (view.restored_node(), view.longest_lease_ms());
                let records = view.into_restored(restoration);
                let table = LockTable::restore(records).map_err(|e| e.to_string())?;
                table.check_invariants();
                self.table = table.with_budget(self.apply_budget);
                self.sequence = 1;
                format!("node {node}, longest lease {longest_ms} ms")
            }
            _ => return Ok(None),
        };
        Ok(Some(format!("{}\n", read.trim_end())))
    }
}

/// The locks and the idempotency records.
fn stored_text(table: &LockTable) -> String {
    let lines = table.view().into_records().filter_map(|(key, _)| {
        Some(match &key {
            RecordKey::Lock(resource) => format!("lock {}", resource.key),
            RecordKey::Idempotency(id) => {
                let digest = u128::from_be_bytes(id.digest.0);
                format!("{:?} {digest:032x}", id.operation)
            }
            _ => return None,
        })
    });
    let mut lines: Vec<_> = lines.collect();
    lines.sort();
    lines.join(", ")
}

fn event_text(event: &LockEvent) -> String {
    if let Some(freeze) = event.freeze() {
        let freeze = crate::support::freezes::text(freeze);
        return format!("@{} {:?} {freeze}", event.at_ms, event.change);
    }
    let mode = match event.mode() {
        LockMode::Exclusive => String::new(),
        mode => format!(" {mode:?}"),
    };
    let described = event.description();
    let owner = described.and_then(|described| described.owner.as_ref());
    let owner = owner.map_or_else(String::new, |owner| format!(" of {owner}"));
    let LockEvent {
        resource,
        change,
        at_ms,
        ..
    } = event;
    let held = event.held_ms.map(|ms| format!(" after {ms} ms"));
    let held = held.unwrap_or_default();
    let outcome = event
        .outcome
        .as_ref()
        .map_or_else(String::new, |outcome| format!(" {outcome:?}"));
    let key = event.api_key.map_or_default(|key| format!(" with {key:?}"));
    let forced = event.forced().map_or_default(|by| format!(" {by:?}"));
    format!(
        "@{at_ms} {}: {change:?}{mode}{owner}{key}{held}{outcome}{forced}",
        resource.key
    )
}

fn logout_text(table: &LockTable, line: &Line<'_>) -> Result<String, String> {
    let (group, login) = login(line)?;
    Ok(table.is_logged_out(group, login).to_string())
}

fn lock_text(table: &LockTable, line: &Line<'_>) -> Result<String, String> {
    let text = format!("{:?}", table.lock(&line.resource(1)?));
    let defaults = [
        ", description: Description { owner: None, metadata: None }",
        ", stage: None",
        ", mode: Exclusive",
        ", keys: One",
        ", held_ms: None, api_key: None",
        ", is_released: false",
        ", is_forced: false",
        ", fence_from: None",
        ", holders: 1, permits: 0",
    ];
    Ok((defaults.into_iter()).fold(text, |text, absent| text.replace(absent, "")))
}

fn listing_text(table: &LockTable, line: &Line<'_>) -> Result<String, String> {
    let after = line.options.get("after");
    let after = after.map(|key| Key::new(key).unwrap());
    let page = table.view().locks(
        &line.resource(0)?.tenant,
        *line.options.get("prefix").unwrap_or(&""),
        after.as_ref(),
        PageSize::listing(usize::try_from(line.option("limit", 100)?).unwrap()),
    );
    let keys: Vec<_> = page.locks.iter().map(|lock| lock.key.as_str()).collect();
    let next = page.next_after.map(|key| key.to_string());
    Ok(format!(
        "{} next {}",
        keys.join(" "),
        next.unwrap_or_default()
    ))
}

/// Lists the sessions of `tenant=`, or of all tenants.
fn sessions_text(table: &LockTable, line: &Line<'_>) -> Result<String, String> {
    let own = line.resource(0)?.tenant;
    let tenant = line.options.get("tenant").map(|_| &own);
    let after = line.given("after")?.map(|number| (own.clone(), number));
    let limit = usize::try_from(line.option("limit", 100)?).unwrap();
    let page = table.list_sessions(tenant, after.as_ref(), limit);
    let mut text = String::new();
    for session in &page.sessions {
        writeln!(text, "{session:?}").unwrap();
    }
    Ok(format!("{text}next {:?}", page.next_after))
}

fn waiters_text(page: &WaitersPage) -> String {
    let text = |waiter: &WaiterView| {
        let connected = match (waiter.connected, waiter.is_suspended) {
            (true, false) => "",
            (true, true) => " suspended",
            (false, _) => " disconnected",
        };
        let (ticket, waited_ms) = (waiter.ticket, waiter.waited_ms);
        let Description { owner, metadata } = &waiter.description;
        let mode = match waiter.mode {
            LockMode::Exclusive => String::new(),
            mode => format!(" {mode:?}"),
        };
        format!("ticket {ticket}{connected}, waited {waited_ms} ms, {owner:?} {metadata:?}{mode}\n")
    };
    let waiters: String = page.waiters.iter().map(text).collect();
    format!("{waiters}next {:?}", page.next_after)
}

fn audit_text(table: &LockTable, line: &Line<'_>) -> Result<String, String> {
    let limit = usize::try_from(line.option("limit", 100)?).unwrap();
    let (oldest, events) = table.audit_events(line.given("after")?, limit);
    let text = |(id, event): &(AuditId, AuditEvent)| {
        let (entry, outcome) = (&event.entry, event.outcome.as_ref());
        format!(
            "\n{} at {} {} {}: {}",
            id.0,
            event.at_ms,
            entry.by.as_str(),
            entry.action.as_str(),
            outcome.map_or("unknown", |outcome| outcome.as_str())
        )
    };
    Ok(format!(
        "oldest {oldest}{}",
        events.iter().map(text).collect::<String>()
    ))
}

fn cluster_text(table: &LockTable) -> String {
    let member = |member: &Member| {
        let disk = member.disk.map_or("-".to_owned(), |disk| disk.to_string());
        let replaces = member.replaces.map(|old| format!(" replaces {old}"));
        format!(
            "\n{} disk {disk} {:?} {:?} {:?}{}",
            member.node,
            member.role,
            member.info.http,
            member.info.peer,
            replaces.unwrap_or_default()
        )
    };
    let members: String = table.members().map(member).collect();
    let cluster_version = table.cluster_version();
    format!(
        "prefix {:?} version {cluster_version}{members}",
        table.global_prefix()
    )
}

/// Applies the option `names=a,b` or the word `drill` of a restore.
fn admitting(view: TableView, line: &Line<'_>) -> TableView {
    if line.words.contains(&"drill") {
        return view.with_lineage(Lineage::DRILL);
    }
    match line.options.get("names") {
        Some(names) => view.with_admitted_names(names.split(',').map(|n| n.parse().unwrap())),
        None => view,
    }
}

fn names_text(table: &LockTable) -> String {
    let members = table.members().map(|member| {
        let name = table.member_name(member.node);
        format!("{} {}", member.node, name.map_or("-", |name| name.as_str()))
    });
    let pending = table
        .pending_names()
        .map(|(name, role)| format!("{name} {role:?}"));
    let admitted = table
        .admitted_names()
        .into_iter()
        .map(|name| name.to_string());
    format!(
        "members [{}] pending [{}] admitted [{}] first token {}",
        members.collect::<Vec<_>>().join(", "),
        pending.collect::<Vec<_>>().join(", "),
        admitted.collect::<Vec<_>>().join(", "),
        table.first_token()
    )
}
