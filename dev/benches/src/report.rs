//! Printing figures.

use std::{
    fmt::Display,
    io::{self, Write},
};

use crate::Outcome;

/// Prints a line and flushes it, so that a parent process can read it.
pub fn print_line(line: &(impl Display + ?Sized)) -> Outcome {
    let mut out = io::stdout().lock();
    writeln!(out, "{line}")?;
    Ok(out.flush()?)
}

/// Prints an empty line and the head of a Markdown table, whose `columns` are separated by `|`.
pub fn print_head(columns: &str) -> Outcome {
    print_line(&format!("\n| {columns} |\n{}|", "|---".repeat(columns.split('|').count())))
}

/// Prints a row of a Markdown table, whose `cells` are separated by `|`.
pub fn print_row(cells: &str) -> Outcome {
    print_line(&format!("| {cells} |"))
}

/// Formats a figure with two decimals, or returns a dash if it is NaN.
pub fn decimal(figure: f64) -> String {
    or_none(figure, |figure| format!("{figure:.2}"))
}

/// Formats `12345678` as `12 345 678`, or returns a dash if it is NaN.
pub fn grouped(number: f64) -> String {
    let digits = or_none(number, |number| format!("{number:.0}"));
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(' ');
        }
        text.push(digit);
    }
    text
}

/// Formats `12345678` as `12 000 000` and `1.234` as `1.2`, or returns a dash if it is NaN.
pub fn two_digits(number: f64) -> String {
    let rounded = format!("{number:.1e}").parse().unwrap_or(number);
    if rounded > 0.0 && rounded < 10.0 {
        let decimals = (1.0 - rounded.log10().floor()) as usize;
        format!("{rounded:.decimals$}")
    } else {
        grouped(rounded)
    }
}

/// Formats a figure, or returns a dash if it is NaN.
pub fn or_none(figure: f64, shown: impl Fn(f64) -> String) -> String {
    if figure.is_nan() { "-".into() } else { shown(figure) }
}

/// Formats a figure as JSON, in which NaN is `null`.
pub fn json(figure: f64) -> String {
    if figure.is_nan() { "null".into() } else { format!("{figure:.3}") }
}
