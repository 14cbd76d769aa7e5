//! Shortens the names in a table so that they can still be told apart.
//!
//! The pods of a deployment differ at their end, and hosts often at their start or in between.

use std::collections::{BTreeMap, BTreeSet};

use super::columns::{GAP, Style, align, display_width};

/// Aligns rows whose first cells are escaped names, which get the columns that the others leave, but at least
/// `min_width`. The columns from `numbers` on are aligned to the right.
pub(crate) fn align_beside(
    mut rows: Vec<Vec<String>>,
    numbers: usize,
    min_width: usize,
    style: Style,
) -> Vec<String> {
    let names: Vec<_> = rows.iter_mut().map(|row| row.remove(0)).collect();
    let lines = align(&rows, numbers - 1);
    let used = lines.iter().map(|line| display_width(line)).max().unwrap_or_default() + GAP.len();
    let short = shorten(names.iter().cloned(), style.width().saturating_sub(used).max(min_width));
    let rows = names.iter().zip(lines).map(|(name, line)| vec![short[name].clone(), line]);
    align(&rows.collect::<Vec<_>>(), 2)
}

/// Returns the short form of each escaped name. They take more than `columns` only if two would be the same.
pub(crate) fn shorten(
    names: impl IntoIterator<Item = String>,
    columns: usize,
) -> BTreeMap<String, String> {
    let names: BTreeSet<_> = names.into_iter().collect();
    let longest = names.iter().map(|name| display_width(name)).max().unwrap_or_default();
    for width in columns.max(1)..longest {
        // The columns before the gap, beginning with half of them.
        let mut starts: Vec<_> = (0..width).collect();
        starts.sort_by_key(|start| start.abs_diff((width - 1) / 2));
        for start in [None].into_iter().chain(starts.into_iter().map(Some)) {
            // A host name ends with a domain that many have.
            let usual = |name: &str| if name.contains('.') { width - 1 } else { (width - 1) / 2 };
            let short = |name: &str| with_gap(name, start.unwrap_or_else(|| usual(name)), width);
            let mut seen = BTreeSet::new();
            if names.iter().all(|name| seen.insert(short(name))) {
                return names.iter().map(|name| (name.clone(), short(name))).collect();
            }
        }
    }
    names.into_iter().map(|name| (name.clone(), name)).collect()
}

/// Leaves out what follows the first `start` columns of a name, until it fits `width`.
fn with_gap(name: &str, start: usize, width: usize) -> String {
    if display_width(name) <= width {
        return name.into();
    }
    let borders = || name.char_indices().map(|(index, _)| index).chain([name.len()]);
    let before =
        borders().map(|end| &name[..end]).take_while(|it| display_width(it) <= start).last();
    let after = borders().map(|begin| &name[begin..]).find(|it| display_width(it) < width - start);
    format!("{}…{}", before.unwrap_or_default(), after.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn short(names: &[&str], columns: usize) -> Vec<String> {
        let short = shorten(names.iter().map(|name| (*name).into()), columns);
        names.iter().map(|name| short[*name].clone()).collect()
    }

    #[test]
    fn names_keep_the_part_in_which_they_differ() {
        let pods = ["checkout-7d9f8b6c54-x2k9p", "checkout-7d9f8b6c54-7hq4d", "db"];
        assert_eq!(short(&pods, 12), ["check…-x2k9p", "check…-7hq4d", "db"]);
        let hosts = ["ip-10-0-1-17.eu.compute.internal", "ip-10-0-1-23.eu.compute.internal"];
        assert_eq!(short(&hosts, 16), ["ip-10-0-1-17.eu…", "ip-10-0-1-23.eu…"]);
        assert_eq!(short(&[pods[0], hosts[0]], 14), ["checko…4-x2k9p", "ip-10-0-1-17.…"]);
        assert_eq!(short(&hosts, 8), ["ip-10-0-1-1…", "ip-10-0-1-2…"]);
        assert_eq!(short(&["日本語日本語"], 8), ["日…本語"]);
        assert_eq!(short(&pods, usize::MAX), pods);
    }
}
