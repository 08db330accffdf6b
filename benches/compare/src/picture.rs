//! Charts: the tail of latencies, and the rate, the 99th percentile and the disk usage second by
//! second. Seconds with a snapshot or a compaction are shaded.

use crate::overwrite::Times;
use plotters::prelude::*;
use std::error::Error;
use std::path::Path;

/// A second under load.
pub struct Second {
    /// Puts per second.
    pub rate: f64,
    /// 99th percentile in milliseconds.
    pub p99: f64,
    /// Size of each member's data directory in bytes.
    pub bytes: Vec<u64>,
    /// True if a snapshot or a compaction ran at some member.
    pub busy: bool,
}

const SIZE: (u32, u32) = (1000, 760);
/// Maximum number of points in a line. More would be too close to distinguish, so neighbours are
/// merged.
const POINTS: usize = 500;
const INK: RGBColor = RGBColor(0x1f, 0x4e, 0x79);
const MEMBERS: [RGBColor; 3] =
    [RGBColor(0x1f, 0x4e, 0x79), RGBColor(0xb4, 0x53, 0x09), RGBColor(0x2f, 0x7d, 0x4f)];

/// A line over time.
struct Line {
    points: Vec<(f64, f64)>,
    color: RGBColor,
}

impl Line {
    /// Creates a line. `of` reduces the values of merged seconds to one.
    fn new(
        seconds: &[Second],
        color: RGBColor,
        value: impl Fn(&Second) -> f64,
        of: impl Fn(f64, f64) -> f64,
    ) -> Self {
        let step = seconds.len().div_ceil(POINTS).max(1);
        let together = seconds.chunks(step).enumerate();
        let points = together.filter_map(|(i, some)| {
            Some(((i * step) as f64 + 1.0, some.iter().map(&value).reduce(&of)?))
        });
        Self { points: points.collect(), color }
    }
}

type Area<'a> = DrawingArea<SVGBackend<'a>, plotters::coord::Shift>;

fn panel(
    area: &Area<'_>,
    title: &str,
    seconds: &[Second],
    lines: Vec<Line>,
) -> Result<(), Box<dyn Error>> {
    let last = seconds.len().max(1) as f64 + 1.0;
    let top =
        lines.iter().flat_map(|line| &line.points).map(|p| p.1).fold(0.0, f64::max).max(1.0) * 1.08;
    let mut chart = ChartBuilder::on(area)
        .caption(title, ("sans-serif", 16))
        .margin(8)
        .x_label_area_size(28)
        .y_label_area_size(76)
        .build_cartesian_2d(1.0..last, 0.0..top)?;
    // Draw neighbours as one band, so that a thousand seconds do not need a thousand rectangles.
    let mut begin = 0;
    for run in seconds.chunk_by(|a, b| a.busy == b.busy) {
        if run[0].busy {
            let (from, to) = (begin as f64 + 1.0, (begin + run.len()) as f64 + 1.0);
            chart.draw_series([Rectangle::new(
                [(from, 0.0), (to, top)],
                RGBColor(0xe9, 0xe4, 0xd6).filled(),
            )])?;
        }
        begin += run.len();
    }
    chart
        .configure_mesh()
        .light_line_style(TRANSPARENT)
        .y_labels(5)
        .x_labels(10)
        .x_label_formatter(&|s| format!("{s:.0} s"))
        .y_label_formatter(&|y| format!("{y:.0}"))
        .label_style(("sans-serif", 12))
        .draw()?;
    for line in lines {
        chart.draw_series(LineSeries::new(line.points, line.color.stroke_width(1)))?;
    }
    Ok(())
}

pub fn draw(path: &Path, seconds: &[Second]) -> Result<(), Box<dyn Error + Send + Sync>> {
    // Plotters' errors are not `Send`.
    drawn(path, seconds).map_err(|e| e.to_string().into())
}

fn drawn(path: &Path, seconds: &[Second]) -> Result<(), Box<dyn Error>> {
    let root = SVGBackend::new(path, SIZE).into_drawing_area();
    root.fill(&WHITE)?;
    let areas = root.split_evenly((3, 1));
    let slowest = vec![Line::new(seconds, INK, |s| s.rate, f64::min)];
    panel(
        &areas[0],
        "puts a second; darker: a snapshot or a compaction runs at some server",
        seconds,
        slowest,
    )?;
    panel(
        &areas[1],
        "99th percentile, ms",
        seconds,
        vec![Line::new(seconds, INK, |s| s.p99, f64::max)],
    )?;
    let megabytes = |m: usize| move |s: &Second| s.bytes.get(m).copied().unwrap_or(0) as f64 / 1e6;
    let disks = MEMBERS
        .iter()
        .enumerate()
        .map(|(m, &color)| Line::new(seconds, color, megabytes(m), f64::max))
        .collect();
    panel(&areas[2], "MB of each data directory", seconds, disks)?;
    root.present()?;
    Ok(())
}

/// Draws the latencies of each system by percentile, both on logarithmic axes.
pub fn tail(path: &Path, curves: &[(String, Times)]) -> Result<(), Box<dyn Error>> {
    let root = SVGBackend::new(path, (SIZE.0, 420)).into_drawing_area();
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
