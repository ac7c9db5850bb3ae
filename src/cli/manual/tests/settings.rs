//! The settings reference: one section for each flag of `evermind serve`.

use clap::{Arg, Command};

use super::help_text::{Flag, arguments};
use super::markdown::table;

pub(super) fn page(cli: &Command) -> Vec<String> {
    let (mut page, mut topic) = (Vec::new(), "");
    let serve = cli.find_subcommand("serve").unwrap();
    let is_setting = |arg: &&Arg| !["config", "check"].contains(&arg.get_id().as_str());
    for arg in arguments(serve).filter(is_setting) {
        let key = arg.get_long().unwrap();
        let heading = arg.get_help_heading().expect("every setting has a heading");
        if heading != topic {
            topic = heading;
            page.push(format!("## {topic}"));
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
