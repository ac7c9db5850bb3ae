use super::*;

fn context(urls: &str, key: &str) -> Context {
    Context {
        urls: split(urls),
        api_key: Some(key.into()),
        ..Context::default()
    }
}

/// Selects among the contexts `prod` and `test`, and development clusters on the ports `devs`.
/// `given` has words such as `--url=…`, `URL=…` and `current=…`.
fn target(given: &str, devs: &[u16]) -> Result<Target, Failure> {
    let value = |name: &str| {
        let mut words = given.split(' ').filter_map(|word| word.split_once('='));
        let word = words.find(|(other, _)| *other == name);
        word.map(|(_, value)| value.to_owned())
    };
    let saved = [("prod", "https://a,https://b:1"), ("test", "https://t")];
    let saved = saved.map(|(name, urls)| (name.to_owned(), context(urls, name)));
    let contexts = Contexts {
        current: value("current"),
        by_name: saved.into(),
    };
    let selection = Selection {
        url_flag: value("--url"),
        context_flag: value("--context"),
        url_variable: value("URL"),
        context_variable: value("CONTEXT"),
    };
    let dev = |port: &u16| RunningDev {
        context: context(&format!("http://h:{port}"), "dev"),
        licence_key: String::new(),
    };
    selection.target(&contexts, || devs.iter().map(dev).collect())
}

/// Returns the URLs and the API key, separated by a space.
fn selected(given: &str, devs: &[u16]) -> String {
    let Target { urls, saved, .. } = target(given, devs).unwrap();
    let key = saved.api_key.unwrap_or_else(|| "-".into());
    format!("{} {key}", urls.join(","))
}

#[test]
fn flags_override_variables_the_current_context_and_dev() {
    for (given, expected) in [
        ("", "http://h:9 dev"),
        ("current=prod", "https://a,https://b:1 prod"),
        ("current=prod CONTEXT=test", "https://t test"),
        ("current=prod URL=https://a", "https://a prod"),
        ("current=prod URL=http://h:9", "http://h:9 dev"),
        (
            "CONTEXT=prod URL=https://x --context=test",
            "https://t test",
        ),
        ("--context=prod --url=https://A:443/", "https://A:443/ prod"),
        ("CONTEXT=prod URL=https://gone,https://a", "https://a prod"),
        // An empty variable is an error later, and never means another cluster.
        ("URL=", " dev"),
    ] {
        assert_eq!(selected(given, &[9]), expected, "{given}");
    }
}

#[test]
fn saved_credentials_go_only_to_their_own_urls() {
    for url in [
        "http://a:443",
        "https://b",
        "https://a.example",
        "https://t",
        "https://a,https://x",
        "http://h:8",
        "http://h:9,https://a",
    ] {
        for given in ["current=prod URL", "--context=prod --url", "--url"] {
            let given = format!("{given}={url}");
            assert_eq!(selected(&given, &[9]), format!("{url} -"), "{given}");
        }
    }
}

#[test]
fn the_context_flag_ignores_the_variables_of_another_cluster() {
    let ignores = |given| target(given, &[]).unwrap().ignores_variables;
    assert!(ignores("--context=prod URL=https://t"));
    assert!(!ignores("--context=prod URL=https://a") && !ignores("--context=prod"));
}

#[test]
fn an_unclear_selection_is_an_error() {
    assert!(target("CONTEXT=prod URL=https://t", &[]).is_err());
    assert!(target("CONTEXT=gone", &[9]).is_err());
    assert!(target("", &[8, 9]).is_err());
    assert_eq!(selected("", &[8, 7601, 9]), "http://h:7601 dev");
    assert_eq!(selected("", &[]), format!("{} -", DEFAULT_URLS.join(",")));
}
