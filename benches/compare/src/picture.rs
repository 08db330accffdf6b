//! The chart of the tail of latencies.

use crate::load::Times;
use plotters::prelude::*;
use std::error::Error;
use std::path::Path;

const MEMBERS: [RGBColor; 3] =
    [RGBColor(0x1f, 0x4e, 0x79), RGBColor(0xb4, 0x53, 0x09), RGBColor(0x2f, 0x7d, 0x4f)];

/// Draws the latencies of each system by percentile, both on logarithmic axes.
pub fn tail(path: &Path, curves: &[(String, Times)]) -> Result<(), Box<dyn Error>> {
    let root = SVGBackend::new(path, (1000, 420)).into_drawing_area();
    root.fill(&WHITE)?;
    let top = curves.iter().map(|(_, times)| times.max()).max().unwrap_or(0) as f64 / 1000.0;
    let mut chart = ChartBuilder::on(&root)
        .caption("ms of a put, by percentile", ("sans-serif", 16))
        .margin(24)
        .x_label_area_size(28)
        .y_label_area_size(48)
        .build_cartesian_2d(0.0..4.0, (1.0..top.max(10.0) * 1.2).log_scale())?;
    let quantile = |nines: f64| 1.0 - 0.1_f64.powf(nines);
    chart
        .configure_mesh()
        .light_line_style(TRANSPARENT)
        .x_labels(5)
        .x_label_formatter(&|&nines| format!("{} %", (quantile(nines) * 1e4).round() / 100.0))
        .y_label_formatter(&|y| format!("{y:.0}"))
        .label_style(("sans-serif", 14))
        .draw()?;
    for ((name, times), color) in curves.iter().zip(MEMBERS.into_iter().chain([BLACK])) {
        let point = |nines| (nines, times.value_at_quantile(quantile(nines)) as f64 / 1000.0);
        let points = (1..=80).map(|step| point(f64::from(step) / 20.0));
        let line = chart.draw_series(LineSeries::new(points, color.stroke_width(2)))?;
        line.label(name).legend(move |(x, y)| Circle::new((x + 10, y), 5, color.filled()));
    }
    let mut legend = chart.configure_series_labels();
    legend.position(SeriesLabelPosition::UpperLeft).label_font(("sans-serif", 16)).draw()?;
    Ok(root.present()?)
}
