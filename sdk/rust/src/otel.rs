//! The OpenTelemetry adapter.

use std::time::{Duration, SystemTime};

use opentelemetry::trace::{Span as _, Status, TraceContextExt as _, Tracer};
use opentelemetry::{Context, KeyValue};

use crate::error::Error;
use crate::telemetry::{AcquireOutcome, Telemetry, TelemetryEvent};

/// Records the spans `evermind.acquire` and `evermind.loss` with this tracer, and sends the current
/// context with requests. Needs the feature `opentelemetry`.
///
/// ```no_run
/// # use evermind_client::{Client, OpenTelemetry};
/// let tracer = opentelemetry::global::tracer("evermind");
/// let client = Client::from_env()?.with_telemetry(OpenTelemetry(tracer));
/// # Ok::<(), evermind_client::Error>(())
/// ```
#[derive(Debug)]
pub struct OpenTelemetry<T>(pub T);

impl<T: Tracer> OpenTelemetry<T> {
    fn span(&self, name: &'static str, key: Option<&str>, duration: Duration) -> T::Span {
        let key = key.map(|key| KeyValue::new("evermind.lock.key", key.to_owned()));
        self.0
            .span_builder(name)
            .with_start_time(SystemTime::now() - duration)
            .with_attributes(key)
            .start(&self.0)
    }
}

impl<T: Tracer + Send + Sync + 'static> Telemetry for OpenTelemetry<T> {
    fn record(&self, event: &TelemetryEvent<'_>) {
        match *event {
            TelemetryEvent::Acquire {
                key,
                waited,
                outcome,
            } => {
                let mut span = self.span("evermind.acquire", Some(key), waited);
                let outcome = match outcome {
                    AcquireOutcome::Granted => "granted",
                    AcquireOutcome::Cancelled => "cancelled",
                    AcquireOutcome::Failed(Error::Refused(problem)) if problem.status == 423 => {
                        "held"
                    }
                    AcquireOutcome::Failed(error) => {
                        span.set_status(Status::error(error.to_string()));
                        "failed"
                    }
                };
                span.set_attribute(KeyValue::new("evermind.outcome", outcome));
                span.end();
            }
            TelemetryEvent::Loss(loss) => {
                let mut span = self.span("evermind.loss", loss.key.as_deref(), Duration::ZERO);
                span.set_status(Status::error(loss.reason.clone()));
                span.end();
            }
            TelemetryEvent::Retry { .. } | TelemetryEvent::Release { .. } => {}
        }
    }

    fn traceparent(&self) -> Option<String> {
        let span = Context::current().span().span_context().clone();
        let flags = u8::from(span.is_sampled());
        span.is_valid()
            .then(|| format!("00-{}-{}-{flags:02x}", span.trace_id(), span.span_id()))
    }
}

#[cfg(test)]
mod tests {
    use opentelemetry::trace::noop::NoopSpan;
    use opentelemetry::trace::{SpanBuilder, SpanContext, TraceFlags, TraceState};
    use parking_lot::Mutex;

    use super::*;

    #[derive(Default)]
    struct Recorder(Mutex<Vec<SpanBuilder>>);

    impl Tracer for Recorder {
        type Span = NoopSpan;

        fn build_with_context(&self, builder: SpanBuilder, _: &Context) -> NoopSpan {
            self.0.lock().push(builder);
            NoopSpan::DEFAULT
        }
    }

    #[test]
    fn an_acquire_has_a_span_and_its_callers_trace() {
        let adapter = OpenTelemetry(Recorder::default());
        assert_eq!(adapter.traceparent(), None);
        let parent = SpanContext::new(
            1.into(),
            2.into(),
            TraceFlags::SAMPLED,
            true,
            TraceState::NONE,
        );
        let _current = Context::new().with_remote_span_context(parent).attach();
        assert_eq!(
            adapter.traceparent(),
            Some(format!("00-{:032}-{:016}-01", 1, 2))
        );
        adapter.record(&TelemetryEvent::Acquire {
            key: "k",
            waited: Duration::ZERO,
            outcome: AcquireOutcome::Granted,
        });
        let span = adapter.0.0.lock().remove(0);
        assert_eq!(span.name, "evermind.acquire");
        assert_eq!(
            span.attributes,
            Some(vec![KeyValue::new("evermind.lock.key", "k")])
        );
    }
}
