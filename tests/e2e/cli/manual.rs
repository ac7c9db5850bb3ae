//! `evermind completions` and `evermind man`.

use std::fs;

use crate::harness::process::evermind;

#[test]
fn the_completions_of_each_shell_have_the_flags_and_no_internal_command() {
    for shell in ["bash", "zsh", "fish"] {
        let output = evermind().args(["completions", shell]).output().unwrap();
        assert!(output.status.success(), "{shell}: {output:?}");
        let script = String::from_utf8(output.stdout).unwrap();
        assert!(script.contains("min-hold"), "{shell}");
        for internal in ["watchdog", "canary", "launcher"] {
            assert!(!script.contains(internal), "{shell} offers {internal}");
        }
    }
}

#[test]
fn each_public_command_has_a_man_page_without_secrets() {
    let parent = tempfile::tempdir().unwrap();
    let pages = parent.path().join("man1");
    let mut man = evermind();
    man.arg("man").arg(&pages);
    let output = man.env("EVERMIND_API_KEY", "evk_secret").output().unwrap();
    assert!(output.status.success(), "{output:?}");

    let page = fs::read_to_string(pages.join("evermind-lock-run.1")).unwrap();
    assert!(page.contains("EVERMIND_API_KEY") && !page.contains("evk_secret"));
    assert!(pages.join("evermind.1").exists());
    assert!(!pages.join("evermind-lock-watchdog.1").exists());
}
