//! Runs `--describe --watch`, which repeatedly shows the lag, the rate at which it shrinks and the
//! time until the group has caught up.
//!
//! On a terminal it redraws the screen. When piped, it prints one text block or JSON line per
//! refresh. It reports broker outages and resumes afterwards.

mod view;

use std::io::Write;
use std::pin::pin;
use std::time::Duration;

use crossterm::event::KeyCode;
use crossterm::{cursor, queue, terminal};
use ottla_cli::exit::{Exit, one_line};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_cli::signals::Signals;
use ottla_cli::terminal::mark_trusted_bytes;
use ottla_cli::time::utc_text;
use ottla_operations::groups::lag::LagSampler;
use ottla_wire::common::clock::{Clock, SystemClock};

use super::request::Layout;
use crate::group_tools::behavior::Behavior;
use crate::group_tools::errors::worded;
use crate::screen::{Event, Screen};
use view::View;

/// How long a refresh may take before it is reported as slow. The client keeps retrying.
const SLOW_REFRESH_TIME: Duration = Duration::from_secs(3);

pub(super) async fn run(
    session: &mut Session,
    behavior: Behavior,
    mut sampler: LagSampler<'_>,
    layout: Layout,
    verbose: bool,
    interval: Duration,
) -> anyhow::Result<Exit> {
    let is_full_screen = session.terminals.stdout && session.format() == Format::Table;
    let clock = SystemClock::new();
    let mut signals = Signals::listen()?;

    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut screen: Option<Screen> = None;
    let mut view = View::default();
    view.kafkas_order = behavior.orders_partitions_by_member;
    view.verbose = verbose;

    loop {
        sampler.suggests_names = view.is_new();
        let mut next_sample = pin!(async {
            ticks.tick().await;
            sampler.sample().await.map_err(|it| worded(behavior, it))
        });
        let mut slow_timer = pin!(tokio::time::sleep(interval + SLOW_REFRESH_TIME));
        let mut is_slow = false;

        // Keep handling keys and signals while the sample is pending.
        let sample = loop {
            tokio::select! {
                biased;
                exit = signals.next() => return Ok(exit),
                event = next_event(&mut screen) => match event {
                    Event::Key(key) if matches!(key.code, KeyCode::Char('q' | 'Q')) => {
                        return Ok(Exit::SUCCESS);
                    }
                    Event::Key(_) | Event::Pasted(_) => {}
                    Event::Redraw => draw(session, screen.as_ref(), &view, interval)?,
                    Event::Ended(exit) => return Ok(exit),
                },
                sample = &mut next_sample => break sample,
                () = &mut slow_timer, if !is_slow => {
                    is_slow = true;
                    let seconds = SLOW_REFRESH_TIME.as_secs();
                    let problem = format!("no answer for {seconds} s; still trying");
                    if screen.is_some() {
                        view.problem = Some(problem);
                        draw(session, screen.as_ref(), &view, interval)?;
                    } else {
                        session.warn(problem);
                    }
                }
            }
        };

        match sample {
            Ok(groups) => view.update(utc_text(clock.now_ms()), clock.monotonic_ms(), groups),
            Err(error) if view.is_new() => return Err(error),
            Err(error) => {
                let problem = format!("{}; trying again", one_line(&error));
                if !is_full_screen {
                    session.warn(&problem);
                    continue;
                }
                view.problem = Some(problem);
            }
        }

        if is_full_screen {
            if screen.is_none() {
                screen = Some(Screen::open()?);
            }
            draw(session, screen.as_ref(), &view, interval)?;
        } else {
            print_refresh(session, layout, &view)?;
        }
        session.out.flush()?;
    }
}

/// Appends one refresh to the output, as a line of JSON or a block of text.
fn print_refresh(session: &mut Session, layout: Layout, view: &View) -> anyhow::Result<()> {
    let block = match session.format() {
        Format::Json => return print_json(session, &view.json()),
        Format::Table => view.table_block(session.color()),
        Format::Plain if layout == Layout::Status => view.status_block(),
        Format::Plain => view.block(),
    };
    Ok(session.out.write_all(block.as_bytes())?)
}

/// Waits for an event from the user. Never returns if no screen is open.
async fn next_event(screen: &mut Option<Screen>) -> Event {
    match screen {
        Some(screen) => screen.event().await,
        None => std::future::pending().await,
    }
}

/// Draws the lines that fit on the screen. The last row counts any hidden lines.
fn draw(
    session: &mut Session,
    screen: Option<&Screen>,
    view: &View,
    interval: Duration,
) -> std::io::Result<()> {
    let Some(screen) = screen.filter(|screen| screen.is_shown()) else {
        return Ok(());
    };

    let mut lines = view.screen(interval, session.width(), session.color());
    let rows = usize::from(screen.size().1).max(2);
    if lines.len() > rows {
        let hidden = lines.split_off(rows - 1).len();
        lines.push(format!("… {hidden} more lines"));
    }

    for row in 0..rows {
        // Every row is cleared and drawn, even the empty ones, because a resize may leave any text
        // there.
        let mut codes = Vec::new();
        queue!(
            codes,
            cursor::MoveTo(0, row as u16),
            terminal::Clear(terminal::ClearType::CurrentLine)
        )?;
        session.out.write_all(&mark_trusted_bytes(&codes))?;

        let line = lines.get(row).map_or("", String::as_str);
        session.out.write_all(line.as_bytes())?;
    }
    session.out.flush()
}
