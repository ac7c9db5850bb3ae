//! The error reference. The codes, statuses and titles come from [`Code`]. The page itself is the
//! source of the descriptions.

use evermind_client::Code;

use super::markdown::{code, link, table};

const STATUS: &str = "**HTTP ";
const RETRY: &str = "**Retry:** ";

pub(super) fn page(current: &str) -> Vec<String> {
    let mut errors: Vec<_> = Code::ALL.iter().map(|error| error.row()).collect();
    errors.sort_by_key(|error| (error.code, error.status));
    let (mut rows, mut sections) = (Vec::new(), Vec::new());
    // One code can have several statuses.
    for variants in errors.chunk_by(|a, b| a.code == b.code) {
        let name = code(variants[0].code);
        let description = description(current, &name);
        let retry = description.iter().find_map(|text| text.strip_prefix(RETRY));
        let Some(retry) = retry else {
            panic!("add a section \"### {name}\" with a paragraph that starts with {RETRY}");
        };
        let retry = retry.split('.').next().unwrap();
        sections.push(format!("### {name}"));
        for error in variants {
            let (status, title) = (error.status.to_string(), error.title.to_owned());
            let kept = (!error.is_soft).then_some(" `softFail` does not change this status.");
            let kept = kept.unwrap_or_default();
            sections.push(format!("{STATUS}{status}.** {title}.{kept}"));
            rows.push([status, link(&name, "", &name), title, retry.to_owned()]);
        }
        sections.extend(description);
    }
    rows.sort();
    let mut page = vec![
        "## Codes by HTTP status".to_owned(),
        table(["status", "code", "meaning", "retry"], rows),
        "## Codes from A to Z".to_owned(),
    ];
    page.extend(sections);
    page
}

/// Returns the hand-written paragraphs under the heading `name`.
fn description(page: &str, name: &str) -> Vec<String> {
    let mut sections = page.split("\n### ");
    let section = sections.find_map(|section| section.strip_prefix(name));
    let paragraphs = section.unwrap_or_default().trim().split("\n\n");
    let paragraphs = paragraphs.filter(|text| !text.starts_with(STATUS));
    paragraphs.map(str::to_owned).collect()
}
