//! The progress bar on stderr.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::results::Results;
use crate::cli::duration::as_ms;

/// Refresh interval. Each refresh computes percentiles, so it should not be too frequent.
const REFRESH_INTERVAL: Duration = Duration::from_millis(200);
const PREPARING: &str = "{spinner} {msg}";
const MEASURING: &str = "{elapsed_precise} [{bar:30}] {msg}";

/// The benchmark's progress bar, shared by all clones. Hidden if stderr is not a terminal.
#[derive(Clone)]
pub(super) struct Progress {
    bar: ProgressBar,
}

impl Progress {
    pub(super) fn new(duration: Duration, quiet: bool) -> Self {
        let target = if quiet {
            ProgressDrawTarget::hidden()
        } else {
            ProgressDrawTarget::stderr()
        };
        let length = as_ms(duration);
        Self {
            bar: ProgressBar::with_draw_target(Some(length), target),
        }
    }

    fn style(&self, template: &str) {
        let style = ProgressStyle::with_template(template).expect("progress templates are valid");
        self.bar.set_style(style.progress_chars("=> "));
    }

    pub(super) fn prepare(&self, what: &'static str) {
        self.style(PREPARING);
        self.bar.set_message(what);
    }

    /// Shows the results so far, until the future is dropped.
    pub(super) async fn follow(self, results: Rc<RefCell<Results>>) {
        if self.bar.is_hidden() {
            return;
        }
        self.style(MEASURING);
        self.bar.reset_elapsed();
        let start = Instant::now();
        let mut tick = tokio::time::interval(REFRESH_INTERVAL);
        loop {
            tick.tick().await;
            let now = Instant::now();
            self.bar.set_message(results.borrow().progress(now));
            self.bar.set_position(as_ms(now - start));
        }
    }

    pub(super) fn clear(&self) {
        self.bar.finish_and_clear();
    }
}
