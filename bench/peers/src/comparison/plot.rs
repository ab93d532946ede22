//! The ratios to etcd as bars: requests a second on the left, CPU time on the right.
#![expect(clippy::cast_possible_truncation, reason = "pixels")]

use std::path::Path;

use bench_kit::report::grouped;
use plotters::coord::Shift;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

use crate::case::Work;
use crate::figures::{Row, Rows};

type Picture<'a> = DrawingArea<SVGBackend<'a>, Shift>;

/// In pixels.
const LABELS_WIDTH: i32 = 320;
const PANEL_WIDTH: i32 = 300;
const BAR_LENGTH_MAX: f64 = 240.0;
const TOP: i32 = 70;
const ROW_HEIGHT: i32 = 26;
const BAR_HEIGHT: i32 = 16;

const BETTER: RGBColor = RGBColor(0x2a, 0x6f, 0xb8);
const WORSE: RGBColor = RGBColor(0xd9, 0x77, 0x2b);
const INK: RGBColor = RGBColor(0x22, 0x22, 0x22);

pub(crate) fn draw(file: &Path, title: &str, Rows(rows): &Rows) -> anyhow::Result<()> {
    let size = (LABELS_WIDTH + 2 * PANEL_WIDTH, middle(rows.len()) + ROW_HEIGHT / 2);
    let picture = SVGBackend::new(file, (size.0.try_into()?, size.1.try_into()?));
    let picture = picture.into_drawing_area();
    picture.fill(&WHITE)?;
    picture.draw(&Text::new(title, (size.0 / 2, 20), font(20, HPos::Center)))?;
    for (place, row) in rows.iter().enumerate() {
        let at = (LABELS_WIDTH - 10, middle(place));
        picture.draw(&Text::new(label(row), at, font(16, HPos::Right)))?;
    }
    let rate = |row: &Row| row.case.work.has_rate().then(|| row.times_the_rate());
    let rates: Vec<_> = rows.iter().map(rate).collect();
    let cpu: Vec<_> = rows.iter().map(|row| Some(row.times_less_cpu())).collect();
    let ratios = rates.iter().chain(&cpu).flatten().filter(|ratio| ratio.is_finite());
    let scale = BAR_LENGTH_MAX / ratios.fold(1.0, |most, ratio| ratio.max(most));
    panel(&picture, LABELS_WIDTH, "requests a second, times etcd's", &rates, scale)?;
    panel(&picture, LABELS_WIDTH + PANEL_WIDTH, "CPU time, times less than etcd's", &cpu, scale)?;
    Ok(picture.present()?)
}

/// `scale` is the length of a bar that equals etcd.
fn panel(
    picture: &Picture<'_>,
    left: i32,
    title: &str,
    ratios: &[Option<f64>],
    scale: f64,
) -> anyhow::Result<()> {
    let end = |ratio: f64| left + (ratio * scale) as i32;
    picture.draw(&Text::new(title, (left, TOP - 16), font(17, HPos::Left)))?;
    for (place, ratio) in ratios.iter().enumerate() {
        let Some(ratio) = ratio.filter(|ratio| ratio.is_finite()) else { continue };
        let (y, colour) = (middle(place), if ratio < 1.0 { WORSE } else { BETTER });
        let corners = [(left, y - BAR_HEIGHT / 2), (end(ratio), y + BAR_HEIGHT / 2)];
        picture.draw(&Rectangle::new(corners, colour.filled()))?;
        let at = (end(ratio.max(1.0)) + 6, y);
        picture.draw(&Text::new(format!("{ratio:.1}"), at, font(16, HPos::Left)))?;
    }
    let (x, bottom) = (end(1.0), middle(ratios.len()));
    picture.draw(&PathElement::new([(x, TOP), (x, bottom - ROW_HEIGHT / 2)], INK))?;
    Ok(picture.draw(&Text::new("etcd", (x, bottom - 2), font(16, HPos::Center)))?)
}

fn label(row: &Row) -> String {
    let (work, count) = (row.case.name(), grouped(row.case.clients as f64));
    match (row.case.work, row.case.clients) {
        (Work::Idle, _) => work.to_owned(),
        (Work::OwnStreams | Work::SharedStreams, _) => format!("{work}, {count} watchers"),
        (_, 1) => format!("{work}, 1 client"),
        _ => format!("{work}, {count} clients"),
    }
}

fn middle(place: usize) -> i32 {
    TOP + ROW_HEIGHT / 2 + ROW_HEIGHT * place as i32
}

fn font(size: i32, alignment: HPos) -> TextStyle<'static> {
    ("sans-serif", size).into_font().color(&INK).pos(Pos::new(alignment, VPos::Center))
}
