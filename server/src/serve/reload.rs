//! Reloads the log level, the rate limit, the monitored jobs and the tokens on SIGHUP.

use std::num::NonZeroU32;
use std::sync::Arc;

use evermind_api::{AdminTokens, App, JobPrefix, MetricsAccess};
use evermind_process::exit::Failure;
use evermind_raft::node::Node;
use tokio::signal::unix::SignalKind;
use tokio::sync::watch;

use crate::config::{ListenAddress, ParseUrl, ServeConfig, check};
use crate::logging::LogLevel;
use crate::settings::Settings;

/// The settings of the HTTP API that a reload changes.
#[derive(Clone)]
pub(super) struct Reloaded {
    pub(super) admin: Option<AdminTokens>,
    metrics: MetricsAccess,
    rate_limit: Option<NonZeroU32>,
    job_prefixes: Vec<JobPrefix>,
}

impl Reloaded {
    /// `listen` is the address in use. A new address in `config` must not open the metrics.
    fn new(config: &ServeConfig, listen: &ListenAddress) -> Self {
        Self {
            admin: config.admin_token.clone(),
            metrics: match &config.metrics {
                MetricsAccess::Tokens(_) => config.metrics.clone(),
                MetricsAccess::Open | MetricsAccess::Off => listen.metrics_without_token(),
            },
            rate_limit: config.rate_limit.map(|limit| limit.0),
            job_prefixes: config.job_prefixes.clone(),
        }
    }
}

pub(super) struct Reloader {
    /// Reads the file again, and applies the same variables and flags as at the start.
    pub(super) read: Box<dyn Fn() -> Result<Settings, Failure> + Send + Sync>,
    pub(super) started_with: Settings,
    pub(super) parse_url: ParseUrl,
    pub(super) log_level: LogLevel,
}

impl Reloader {
    /// Starts to handle SIGHUP. Returns the settings, which at first come from `config`.
    pub(super) fn spawn(self, config: &ServeConfig) -> Result<watch::Receiver<Reloaded>, Failure> {
        let mut hangups = crate::shutdown::listen(SignalKind::hangup())?;
        let listen = config.listen.clone();
        let (sender, receiver) = watch::channel(Reloaded::new(config, &listen));
        let reload = Arc::new(move || match self.reload() {
            Ok(config) => {
                sender.send_replace(Reloaded::new(&config, &listen));
                tracing::info!("reloaded the settings");
            }
            Err(failure) => tracing::error!(
                error = %failure.message,
                "cannot reload the settings; keeping the current ones; hint: {}",
                failure.hint.as_deref().unwrap_or("run `evermind serve --check`")
            ),
        });
        tokio::spawn(async move {
            while hangups.recv().await.is_some() {
                // The files may be on a disk that hangs.
                let reload = Arc::clone(&reload);
                let _ = tokio::task::spawn_blocking(move || reload()).await;
            }
        });
        Ok(receiver)
    }

    fn reload(&self) -> Result<ServeConfig, Failure> {
        let settings = (self.read)()?;
        let needs_restart = fixed(&settings) != fixed(&self.started_with);
        let config = check::validate(settings, self.parse_url)?;
        self.log_level.set(&config.log_level)?;
        if needs_restart {
            tracing::warn!(
                "some changed settings need a restart: a reload applies only the log level, the rate limit, the monitored jobs, and the admin and metrics tokens"
            );
        }
        Ok(config)
    }
}

/// Applies the current settings to `app` and `node`, and again after each reload.
pub(super) fn apply(mut reloads: watch::Receiver<Reloaded>, app: App, node: Node) {
    let set = move |new: Reloaded| {
        app.reload(new.admin, new.metrics, new.rate_limit);
        node.monitor_jobs(&new.job_prefixes);
        app.monitor_jobs(new.job_prefixes);
    };
    set(reloads.borrow_and_update().clone());
    tokio::spawn(async move {
        while reloads.changed().await.is_ok() {
            set(reloads.borrow_and_update().clone());
        }
    });
}

/// Returns the settings that only a restart changes.
fn fixed(settings: &Settings) -> Settings {
    Settings {
        log_level: None,
        rate_limit: None,
        admin_token: None,
        admin_token_file: None,
        admin_token_hash: None,
        metrics_token: None,
        metrics_token_file: None,
        monitor_jobs: None,
        ..settings.clone()
    }
}
