//! `POST /v1/batch`. Each operation of a batch is recorded like a single request.

use evermind_checker::history::{NoReply, Op, Record, Reply, requests};
use evermind_harness::http::Request;
use serde_json::{Value, json};

use super::{Caller, is_last};
use crate::load::operation::{ANSWER_TIMEOUT, Awaits, Operation};

impl Caller<'_> {
    /// Sends the operations as one batch. Then repeats each that was queued or has no definite
    /// answer, as [`Self::insist`] does.
    pub(crate) fn insist_in_batch(&mut self, operations: &[Operation]) -> Vec<Option<Record>> {
        let mut records = self.send_batch(operations).into_iter();
        let disconnects = operations
            .iter()
            .any(|operation| operation.awaits == Awaits::Acceptance);
        let mut finish = |operation| match records.next() {
            Some(record) if is_last(operation, &record) => Some(record),
            Some(record) if record.details.no_reply == Some(NoReply::Queued) => {
                self.insist(operation)
            }
            // This client has closed the connection itself, for another release of the batch.
            Some(record) if disconnects && record.details.acceptance.is_some() => {
                self.insist(operation)
            }
            _ => {
                self.load.count_retry();
                self.insist(operation)
            }
        };
        operations.iter().map(&mut finish).collect()
    }

    /// Returns one record for each operation, or none if nothing was sent.
    fn send_batch(&mut self, operations: &[Operation]) -> Vec<Record> {
        let element = |operation: &Operation| {
            let name = operation.idempotency.as_deref();
            requests::in_batch(&operation.sent(), name, &self.load.numbering)
                .expect("a batch can hold this operation")
        };
        let body: Value = operations.iter().map(element).collect();
        let awaits = operations.iter().map(|operation| operation.awaits).max();
        let awaits = awaits.unwrap_or(Awaits::Outcome);
        let Some(exchange) =
            self.exchange(Request::json("/v1/batch", &body), awaits, ANSWER_TIMEOUT)
        else {
            return Vec::new();
        };
        let results = match &exchange.answer {
            Ok(answer) if answer.status == 200 => Some(answer.json()),
            _ => None,
        };
        if results.is_none() {
            // The server may close a connection whose request it has not read.
            self.connection = None;
        }
        let mut records = Vec::new();
        for (at, operation) in operations.iter().enumerate() {
            // The failure of a whole batch is the answer to each of its operations.
            let mut record = self.record_of(operation, &exchange);
            record.details.is_batched = true;
            if let Some(results) = &results {
                read(&mut record, &results[at]);
                if results.as_array().map(Vec::len) != Some(operations.len()) {
                    record.details.malformed = Some(format!("the results are {results}"));
                }
            }
            self.note_answer(&record);
            self.load.recorder.record(record.clone());
            records.push(record);
        }
        records
    }
}

/// Fills in the outcome from the operation's element of the response.
fn read(record: &mut Record, result: &Value) {
    let status = result["status"].as_u64().unwrap_or_default();
    let (status, body) = (u16::try_from(status).unwrap_or_default(), &result["body"]);
    let is_acquire = matches!(record.op, Op::Acquire { .. });
    if status == 202 && is_acquire && *body == json!({ "queued": true }) {
        (record.reply, record.details.no_reply) = (Reply::Unknown, Some(NoReply::Queued));
    } else {
        super::read(record, status, result["retryAfter"].as_u64(), body);
    }
    record.log_index = result["logIndex"].as_u64();
}
