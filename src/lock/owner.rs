//! The default owner of a lock: `user@host:pid`.

/// Returns the owner label for process `pid`, or `None` if the server would reject the label.
pub(crate) fn of(pid: u32) -> Option<String> {
    let host = rustix::system::uname();
    let user = std::env::var("USER").ok();
    owner(user.as_deref(), &host.nodename().to_string_lossy(), pid)
}

fn owner(user: Option<&str>, host: &str, pid: u32) -> Option<String> {
    let user = user.filter(|user| !user.is_empty());
    let user = user.map_or_else(
        || rustix::process::getuid().as_raw().to_string(),
        str::to_owned,
    );
    let text = format!("{user}@{host}:{pid}");
    let fits = text.len() <= evermind_lock::limits::OWNER_BYTES_MAX;
    (fits && !text.chars().any(char::is_control)).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_is_never_refused_by_a_server() {
        assert_eq!(owner(Some("ann"), "desk", 7), Some("ann@desk:7".to_owned()));
        assert_eq!(owner(Some("ann"), &"x".repeat(200), 7), None);
        assert_eq!(owner(Some("a\nb"), "desk", 7), None);
        assert!(owner(None, "desk", 7).is_some_and(|text| text.ends_with("@desk:7")));
    }
}
