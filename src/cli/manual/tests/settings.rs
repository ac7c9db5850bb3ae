//! The settings reference: one section for each flag of `evermind serve`.

use clap::{Arg, Command};

use super::help_text::{Flag, arguments};
use super::markdown::table;

/// The first setting of each topic, in the order of their declaration.
const TOPICS: [(&str, &str); 7] = [
    ("seeds", "Node and addresses"),
    ("region", "Regions, leadership and automation"),
    ("cluster-secret", "Cluster secret and TLS"),
    ("global-prefix", "Administration"),
    ("rate-limit", "Client requests"),
    ("backup-dir", "Scheduled backups"),
    ("worker-threads", "Threads and logging"),
];

pub(super) fn page(cli: &Command) -> Vec<String> {
    let (mut page, mut topics) = (Vec::new(), TOPICS.into_iter().peekable());
    let serve = cli.find_subcommand("serve").unwrap();
    let is_setting = |arg: &&Arg| !["config", "check"].contains(&arg.get_id().as_str());
    for arg in arguments(serve).filter(is_setting) {
        let key = arg.get_long().unwrap();
        if let Some((_, title)) = topics.next_if(|(first, _)| *first == key) {
            page.push(format!("## {title}"));
        }
        let variable = format!("EVERMIND_{}", key.replace('-', "_").to_uppercase());
        let set = [(variable.as_str().into(), "x".into())];
        evermind_server::check_variables(set.into_iter(), cli).unwrap();

        let (flag, kind) = (Flag::of(arg), toml_type(arg));
        let unset = if kind == "boolean" { "`false`" } else { "none" };
        let row = [
            flag.usage,
            format!("`{variable}`"),
            format!("`{key}` ({kind})"),
            flag.default.unwrap_or_else(|| unset.to_owned()),
        ];
        page.extend([
            format!("### `{key}`"),
            flag.meaning,
            table(["flag", "variable", "key in `node.toml`", "default"], [row]),
        ]);
    }
    assert_eq!(topics.next(), None, "no setting starts this topic");
    page
}

fn toml_type(arg: &Arg) -> &'static str {
    match arg.get_value_names().unwrap()[0].as_str() {
        _ if arg.get_value_delimiter().is_some() => "array of strings",
        "BOOL" => "boolean",
        "N" => "integer",
        _ => "string",
    }
}
