use std::os::unix::fs::PermissionsExt as _;

use super::*;

fn context() -> Context {
    Context {
        urls: vec!["https://a:7601".into()],
        public_urls: [("https://a:7601".into(), "https://b".into())].into(),
        nodes: vec!["a".into()],
        cluster: Some("3fa1b2c4/1".into()),
        admin_token: Some("t".into()),
        api_key: Some("k".into()),
        ca: Some("one\ntwo\n".into()),
    }
}

fn add(path: &Path, name: &str) -> Result<(), Failure> {
    Contexts::update_at(path, |contexts| contexts.add(name, context()))
}

#[test]
fn a_saved_context_is_current_and_only_this_user_can_read_it() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a/b/contexts.toml");
    add(&path, "prod").unwrap();
    let contexts = Contexts::load_from(&path).unwrap();
    assert_eq!(contexts.current.as_deref(), Some("prod"));
    assert!(*contexts.get("prod").unwrap() == context());
    let mode = fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[test]
fn concurrent_changes_are_all_kept() {
    let dir = tempfile::tempdir().unwrap();
    let path = &dir.path().join("contexts.toml");
    std::thread::scope(|scope| {
        for i in 0..8 {
            scope.spawn(move || add(path, &format!("c{i}")).unwrap());
        }
    });
    assert_eq!(Contexts::load_from(path).unwrap().by_name.len(), 8);
}

#[test]
fn a_taken_or_invalid_name_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("contexts.toml");
    add(&path, "prod").unwrap();
    let before = fs::read(&path).unwrap();
    for name in ["prod", "", "-x", "a b", "a/b", &"a".repeat(64)] {
        assert!(add(&path, name).is_err(), "{name}");
    }
    assert_eq!(fs::read(&path).unwrap(), before);
}

#[test]
fn a_damaged_file_is_kept_and_its_secrets_are_not_printed() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("contexts.toml");
    for line in ["api-key = \"hunter2", "urls = \"hunter2\""] {
        let text = format!("[contexts.a]\n{line}\n");
        fs::write(&path, &text).unwrap();
        let message = add(&path, "b").unwrap_err().message;
        assert!(
            message.contains("line 2") && !message.contains("hunter2"),
            "{message}"
        );
        assert_eq!(fs::read_to_string(&path).unwrap(), text);
    }
}
