//! Draws SVG charts that overlay the results of Quorate and Apache.

use std::path::Path;

use anyhow::{Context, Result, anyhow};
use plotters::coord::ranged1d::{AsRangedCoord, ValueFormatter};
use plotters::prelude::*;

use super::summary::Summary;
use crate::figure::{Chart, Line};
use crate::kind::Kind;

/// Width and height of a chart, in pixels.
const SIZE: (u32, u32) = (1000, 420);

/// Lowest value shown on a logarithmic axis.
const LOG_AXIS_MIN: f64 = 0.01;

/// A data series with its server implementation and its opacity.
type StyledLine<'a> = (Kind, &'a Line, f64);

/// Draws each chart of a case to its own file, `SCENARIO-SERVERS-CASE-CHART.svg`.
///
/// # Errors
/// Fails if a file cannot be written.
pub fn draw(summary: &Summary<'_>, directory: &Path) -> Result<()> {
    let charts = |kind: usize| -> &[Chart] {
        let rounds = summary.kinds.get(kind);
        rounds.map_or(&[], |rounds| &rounds.typical.outcome.charts)
    };
    for (number, chart) in charts(0).iter().enumerate() {
        let mut lines: Vec<StyledLine<'_>> = Vec::new();
        for (at, rounds) in summary.kinds.iter().enumerate() {
            let own = charts(at).get(number).map_or(&[][..], |chart| &chart.lines);
            // Opacity increases with each series, so that the last one stands out.
            let strengths = (1..).map(|n| f64::from(n) / own.len().max(1) as f64);
            lines.extend(
                own.iter()
                    .zip(strengths)
                    .map(|(line, part)| (rounds.kind, line, part)),
            );
        }
        let (scenario, servers) = (summary.scenario.name(), summary.servers);
        let name = format!("{scenario}-{servers}-{}-{}", summary.case, chart.name);
        let path = directory.join(file_name(&name));
        let title = format!(
            "{scenario}, {servers} server(s), {}: {}",
            summary.case, chart.name
        );
        let root = SVGBackend::new(&path, SIZE).into_drawing_area();
        render_chart(&root, &title, chart, &lines)
            .map_err(|error| anyhow!("{error}"))
            .with_context(|| format!("cannot draw {}", path.display()))?;
    }
    Ok(())
}

fn render_chart(
    root: &DrawingArea<SVGBackend<'_>, plotters::coord::Shift>,
    title: &str,
    chart: &Chart,
    lines: &[StyledLine<'_>],
) -> Result<(), Box<dyn std::error::Error>> {
    root.fill(&WHITE)?;
    let points = || lines.iter().flat_map(|(_, line, _)| &line.points);
    let right = points().map(|(x, _)| *x).fold(f64::MIN_POSITIVE, f64::max);
    let top = points()
        .map(|(_, y)| *y)
        .fold(LOG_AXIS_MIN * 10.0, f64::max)
        * 1.1;
    if chart.logarithmic {
        let bottom = points()
            .map(|(_, y)| *y)
            .fold(top, f64::min)
            .max(LOG_AXIS_MIN);
        plot(root, title, chart, lines, right, (bottom..top).log_scale())
    } else {
        plot(root, title, chart, lines, right, 0.0..top)
    }?;
    root.present()?;
    Ok(())
}

fn plot<Y>(
    root: &DrawingArea<SVGBackend<'_>, plotters::coord::Shift>,
    title: &str,
    chart: &Chart,
    lines: &[StyledLine<'_>],
    right: f64,
    y_range: Y,
) -> Result<(), Box<dyn std::error::Error>>
where
    Y: AsRangedCoord<Value = f64>,
    Y::CoordDescType: ValueFormatter<f64>,
{
    let mut context = ChartBuilder::on(root)
        .caption(title, ("sans-serif", 18))
        .margin(12)
        .x_label_area_size(36)
        .y_label_area_size(64)
        .build_cartesian_2d::<std::ops::Range<f64>, Y>(0.0..right, y_range)?;
    context
        .configure_mesh()
        .max_light_lines(0)
        .x_desc(chart.x)
        .y_desc(chart.y)
        .draw()?;
    for (kind, line, strength) in lines {
        let color = match kind {
            Kind::Apache => RGBColor(0xd5, 0x5e, 0x00),
            Kind::Quorate => RGBColor(0x00, 0x72, 0xb2),
            Kind::Baseline => RGBColor(0x00, 0x9e, 0x73),
        };
        let style = color
            .mix(*strength)
            .stroke_width(if *strength < 1.0 { 1 } else { 2 });
        let name = format!("{} {}", kind.name(), line.name);
        context
            .draw_series(LineSeries::new(line.points.iter().copied(), style))?
            .label(name)
            .legend(move |(x, y)| PathElement::new(vec![(x, y), (x + 18, y)], style));
    }
    context
        .configure_series_labels()
        .position(SeriesLabelPosition::UpperRight)
        .background_style(WHITE.mix(0.8))
        .border_style(BLACK.mix(0.3))
        .draw()?;
    Ok(())
}

/// Turns `text` into an SVG file name that is safe in any file system and shell.
fn file_name(text: &str) -> String {
    let keep = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    let name: String = text.chars().map(keep).collect();
    let parts: Vec<&str> = name.split('-').filter(|part| !part.is_empty()).collect();
    format!("{}.svg", parts.join("-"))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::summary::{self, tests::run};
    use super::*;

    #[test]
    fn apache_and_quorate_are_plotted_in_one_chart() {
        let runs = [run(Kind::Apache, 1, 100.0), run(Kind::Quorate, 1, 250.0)];
        let directory = tempfile::tempdir().unwrap();
        for summary in summary::summarize(&runs) {
            draw(&summary, directory.path()).unwrap();
        }
        let file = directory.path().join("set-3-10-x-1-latency.svg");
        let picture = fs::read_to_string(file).unwrap();
        for part in ["Apache max", "Quorate max", "seconds", "<polyline"] {
            assert!(picture.contains(part), "no {part} in {picture}");
        }
    }
}
