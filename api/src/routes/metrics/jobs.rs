//! The metrics of the jobs that the operator monitors, read from the history of locks.

use std::time::Duration;

use evermind_advice::history::{Job, JobPrefix, JobReport};
use tokio::time::timeout;

use crate::backend::{Backend, Clock, Condition};
use crate::metrics::page::Page;
use crate::metrics::table::{
    JOB_FIRST_SEEN, JOB_HELD, JOB_LAST_FAILURE, JOB_LAST_SUCCESS, JOB_WAITERS, JOBS_EXPORTED,
    JOBS_OMITTED, Metric,
};
use crate::request::state::AppState;

/// The time for which a scrape waits for the history. The other metrics must arrive in any case.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// Writes nothing unless the node's history is current. A node that is cut off or still loading
/// would report a job as late or as held, while the other nodes know better.
pub(super) async fn write<B: Backend>(state: &AppState<B>, page: &mut Page) {
    let prefixes = state.policy.job_prefixes();
    if prefixes.is_empty() || !state.backend.is(Condition::Ready) {
        return;
    }
    let read = async {
        let history = state.backend.history().await.ok()?;
        let report = || history.jobs(&prefixes);
        state.time_budget.run(None, report).await
    };
    if let Ok(Some(report)) = timeout(WAIT_MAX, read).await {
        let now_ms = state.backend.now_ms(Clock::Current);
        write_report(page, &prefixes, &report, now_ms);
    }
}

fn write_report(page: &mut Page, prefixes: &[JobPrefix], report: &JobReport, now_ms: u64) {
    let mut write_times = |metric: Metric, ms: &dyn Fn(&Job) -> u64| {
        for job in &report.jobs {
            let time = Duration::from_millis(ms(job));
            page.number(metric, &labels(job), time.as_secs_f64());
        }
    };
    write_times(JOB_LAST_SUCCESS, &|job| job.success_wall_ms);
    write_times(JOB_LAST_FAILURE, &|job| job.failure_wall_ms);
    write_times(JOB_FIRST_SEEN, &|job| job.first_seen_wall_ms);
    write_times(JOB_HELD, &|job| {
        job.granted_ms.map_or(0, |ms| now_ms.saturating_sub(ms))
    });
    for job in &report.jobs {
        page.count(JOB_WAITERS, &labels(job), job.waiters as u64);
    }
    for prefix in prefixes {
        let names = [prefix.tenant.as_str(), prefix.prefix.as_str()];
        let jobs = report.jobs.iter();
        let covered = jobs.filter(|job| prefix.covers(&job.tenant, &job.key));
        page.count(JOBS_EXPORTED, &names, covered.count() as u64);
    }
    for (prefix, omitted) in prefixes.iter().zip(&report.omitted) {
        let names = [prefix.tenant.as_str(), prefix.prefix.as_str()];
        page.count(JOBS_OMITTED, &names, *omitted as u64);
    }
}

fn labels(job: &Job) -> [&str; 2] {
    [job.tenant.as_str(), job.key.as_str()]
}
