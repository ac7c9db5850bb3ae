//! A setting that is read again while the client runs.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use evermind_text::path::shown;
use parking_lot::Mutex;

use crate::error::Error;

/// The least time between two checks of the source, so that most requests read no file.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

type Load<T> = Box<dyn Fn() -> Option<T> + Send + Sync>;

/// A value that keeps its previous state while its source is missing or malformed.
pub(crate) struct Reloaded<T> {
    /// Returns the new value if the source has changed.
    load: Load<T>,
    /// The value, and the time of the last check.
    state: Mutex<(T, Instant)>,
}

impl<T: Clone + 'static> Reloaded<T> {
    /// Wraps a value that is never reloaded.
    pub(crate) fn fixed(value: T) -> Self {
        Self {
            load: Box::new(|| None),
            state: Mutex::new((value, Instant::now())),
        }
    }

    /// Starts with the contents `first`, and gets later contents from `read`.
    pub(crate) fn new(
        first: Vec<u8>,
        read: impl Fn() -> Option<Vec<u8>> + Send + Sync + 'static,
        parse: impl Fn(&[u8]) -> Result<T, Error> + Send + Sync + 'static,
    ) -> Result<Self, Error> {
        let mut reloaded = Self::fixed(parse(&first)?);
        let known = Mutex::new(first);
        reloaded.load = Box::new(move || {
            let mut known = known.lock();
            *known = read().filter(|contents| *contents != *known)?;
            parse(&known).ok()
        });
        Ok(reloaded)
    }

    pub(crate) fn file(
        path: &Path,
        parse: impl Fn(&[u8]) -> Result<T, Error> + Send + Sync + 'static,
    ) -> Result<Self, Error> {
        let first = read(path)?;
        // The process may change its directory.
        let path = std::path::absolute(path).map_err(|error| unreadable(path, &error))?;
        // A second read of a pipe would block.
        let read = move || path.is_file().then(|| read(&path).ok())?;
        Self::new(first, read, parse)
    }

    /// Returns the value. Checks its source at most once a second.
    pub(crate) fn get(&self) -> T {
        self.not_older_than(CHECK_INTERVAL)
    }

    /// Checks the source now.
    pub(crate) fn reload(&self) {
        self.not_older_than(Duration::ZERO);
    }

    fn not_older_than(&self, age: Duration) -> T {
        let (value, checked) = &mut *self.state.lock();
        if checked.elapsed() >= age {
            *checked = Instant::now();
            if let Some(changed) = (self.load)() {
                *value = changed;
            }
        }
        value.clone()
    }
}

/// Returns the text of a file in UTF-8.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let text = evermind_text::read(path).map_err(|error| unreadable(path, &error))?;
    Ok(text.into_bytes())
}

fn unreadable(path: &Path, error: &io::Error) -> Error {
    Error::Environment(format!("cannot read {}: {error}", shown(path)))
}
