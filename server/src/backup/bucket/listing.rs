//! Removes the keys that `object_store` cannot represent, such as `a//b`, from a listing. One of
//! them would fail the whole listing, and no backup has such a key.

use object_store::path::Path as Key;

pub(super) fn without_unusable_keys(xml: &str) -> String {
    retain(&retain(xml, "Contents", "Key"), "CommonPrefixes", "Prefix")
}

/// Keeps each `element` whose `child` is a usable key. XML escapes every `<` in a text.
fn retain(xml: &str, element: &str, child: &str) -> String {
    let open = format!("<{element}>");
    let close = format!("</{element}>");
    let child = format!("<{child}>");
    let parts = xml.split_inclusive(&close).map(|part| {
        let Some((before, entry)) = part.split_once(&open) else {
            return part;
        };
        let key = entry
            .split_once(&child)
            .and_then(|(_, rest)| rest.split('<').next());
        if key.is_none_or(is_usable) {
            part
        } else {
            before
        }
    });
    parts.collect()
}

fn is_usable(escaped: &str) -> bool {
    let mut characters = escaped.split("&#").skip(1).filter_map(|rest| {
        let (number, _) = rest.split_once(';')?;
        match number.strip_prefix('x') {
            Some(hex) => u8::from_str_radix(hex, 16).ok(),
            None => number.parse().ok(),
        }
    });
    Key::parse(escaped).is_ok() && !characters.any(|byte| byte.is_ascii_control())
}
