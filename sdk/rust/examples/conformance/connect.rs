//! Creates the client with the options of the command `connect`.

use std::fs;
use std::future::ready;
use std::time::Duration;

use evermind_client::{AcquireOutcome, Client, Error, Telemetry, TelemetryEvent};
use serde_json::json;

use crate::messages::{Command, ms, report};

pub(crate) fn client(connect: &Command) -> Result<Client, Error> {
    let mut client = if connect.endpoints.is_empty() {
        Client::from_env()?
    } else if let Some(file) = connect.token_file.clone() {
        let provider = move || ready(fs::read_to_string(&file));
        Client::from_token_provider(&connect.endpoints, provider)?
    } else {
        let client = Client::new(&connect.endpoints, &connect.api_key)?;
        // The fault matrix uses TLS.
        match std::env::var_os("EVERMIND_CA_FILE") {
            Some(file) => client.with_ca_file(file)?,
            None => client,
        }
    };
    if let Some(timeout_ms) = connect.timeout {
        client = client.with_timeout(Duration::from_millis(timeout_ms));
    }
    if let Some(is_enabled) = connect.reentry_check {
        client = client.with_reentry_check(is_enabled);
    }
    if let Some(is_enabled) = connect.async_release {
        client = client.with_async_release(is_enabled);
    }
    let hook = Hook {
        id: connect.telemetry.then(|| connect.id.clone()),
        traceparent: connect.traceparent.clone(),
    };
    Ok(client.with_prefix(&connect.prefix).with_telemetry(hook))
}

struct Hook {
    /// The id of the reports, if the runner asked for them.
    id: Option<String>,
    traceparent: Option<String>,
}

impl Telemetry for Hook {
    fn record(&self, event: &TelemetryEvent<'_>) {
        let Some(id) = &self.id else {
            return;
        };
        let fields = match event {
            TelemetryEvent::Acquire {
                key,
                waited,
                outcome,
            } => {
                let granted = matches!(outcome, AcquireOutcome::Granted);
                json!({ "event": "acquire", "key": key, "waited": ms(*waited), "granted": granted })
            }
            TelemetryEvent::Loss(loss) => json!({ "event": "loss", "key": loss.key }),
            TelemetryEvent::Retry { .. } => json!({ "event": "retry" }),
            TelemetryEvent::Release { key, .. } => json!({ "event": "release", "key": key }),
            _ => return,
        };
        report(id, "telemetry", fields);
        panic!("the protocol requires a hook that fails");
    }

    fn traceparent(&self) -> Option<String> {
        self.traceparent.clone()
    }
}
