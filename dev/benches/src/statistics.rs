//! Medians, quantiles and means.

/// Returns the median; NaN if there are no figures.
pub fn median(figures: impl IntoIterator<Item = f64>) -> f64 {
    let mut figures: Vec<f64> = figures.into_iter().collect();
    figures.sort_by(f64::total_cmp);
    match figures[..] {
        [] => f64::NAN,
        _ if figures.len().is_multiple_of(2) => {
            (figures[figures.len() / 2 - 1] + figures[figures.len() / 2]) / 2.0
        }
        _ => figures[figures.len() / 2],
    }
}

/// Returns the figure that this share of all is below; NaN if there are no figures.
pub fn quantile(figures: &mut [f64], share: f64) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures.get((figures.len() as f64 * share) as usize).copied().unwrap_or(f64::NAN)
}

/// Returns the geometric mean; NaN if there are no figures.
pub fn geometric_mean(figures: &[f64]) -> f64 {
    let logarithms: f64 = figures.iter().map(|figure| figure.ln()).sum();
    (logarithms / figures.len() as f64).exp()
}
