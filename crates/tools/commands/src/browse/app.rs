//! Routes keys to the active view, and draws the title, error line, status, and hints or prompt.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use crossterm::event::{KeyCode, KeyEvent};
use ottla_cli::output::{Elide, TableCell, Tone, cut, printable, wrap_words};
use ratatui::layout::Rect;
use ratatui::style::Style;
use unicode_width::UnicodeWidthStr;

use super::canvas::{Canvas, MUTED_STYLE, SELECTED, STRONG_STYLE, line, style};
use super::groups::Groups;
use super::job::Context;
use super::keys::{HELP, Hints, Key, PromptKind, ViewRequest};
use super::prompt::Prompt;
use super::records::Records;
use super::topics::{self, Topics};

/// The maximum clipboard size in bytes. Terminals drop or truncate larger payloads.
const MAX_CLIPBOARD_BYTES: usize = 64 << 10;

/// The terminal action that results from a key press.
pub(super) enum Effect {
    None,
    Quit,
    Redraw,
    Send(String),
}

pub(super) struct App {
    context: Context,
    /// The cluster label: the profile name, or else the bootstrap addresses.
    cluster: String,
    topics: Topics,
    groups: Groups,
    is_on_groups: bool,
    /// The records view. While open, it hides the topic or group list.
    records: Option<Records>,
    prompt: Option<Prompt>,
    shows_help: bool,
    /// A message that replaces the status line until the next key press.
    message: Option<TableCell>,
}

impl App {
    pub(super) fn new(context: Context, cluster: String, topic: Option<String>) -> App {
        let records = topic.map(|topic| Records::new(&context, topic, None));
        let topics = Topics::new(&context);
        let groups = Groups::new(&context);
        App {
            context,
            cluster,
            topics,
            groups,
            is_on_groups: false,
            records,
            prompt: None,
            shows_help: false,
            message: None,
        }
    }

    pub(super) fn is_exporting(&self) -> bool {
        self.records.as_ref().is_some_and(Records::is_exporting)
    }

    /// Applies the pending reports of the background jobs.
    pub(super) fn update(&mut self) {
        self.topics.update();
        self.groups.update();
        if let Some(message) = self
            .records
            .as_mut()
            .and_then(|records| records.update(&self.context))
        {
            self.message = Some(message);
        }
    }

    pub(super) fn paste(&mut self, text: &str) {
        self.prompt
            .iter_mut()
            .for_each(|prompt| prompt.insert(text));
        self.filter();
    }

    pub(super) fn key(&mut self, event: KeyEvent) -> Effect {
        self.message = None;
        if let Some(prompt) = self.prompt.take() {
            return self.key_in_prompt(prompt, event);
        }
        match Key::from_event(event) {
            Some(Key::Redraw) => return Effect::Redraw,
            key if self.shows_help && key != Some(Key::Letter('q')) => self.shows_help = false,
            Some(Key::Letter('?')) => self.shows_help = true,
            Some(Key::Letter('q') | Key::Tab) if self.is_exporting() => {
                return self
                    .handle_request(ViewRequest::Say("An export is running; Esc cancels it"));
            }
            Some(Key::Letter('q')) => return Effect::Quit,
            Some(Key::Tab) => {
                self.records = None;
                self.is_on_groups = !self.is_on_groups;
            }
            Some(key) => return self.key_in_view(key),
            None => {}
        }
        Effect::None
    }

    fn key_in_view(&mut self, key: Key) -> Effect {
        let request = match &mut self.records {
            Some(records) => records.key(&self.context, key),
            None if self.is_on_groups => self.groups.key(key),
            None => self.topics.key(key),
        };
        self.handle_request(request)
    }

    /// Handles a key for `prompt`, which the caller took out of `self`. The prompt stays open only
    /// if it is put back.
    fn key_in_prompt(&mut self, mut prompt: Prompt, event: KeyEvent) -> Effect {
        match (event.code, &mut self.records) {
            (KeyCode::Esc, _) => return Effect::None,
            // Outside the records view, the only prompt is the filter.
            (KeyCode::Enter, None) => return self.key_in_view(Key::Open),
            (KeyCode::Enter, Some(records)) => {
                match records.answer(&self.context, prompt.question, &prompt.text) {
                    Ok(request) => return self.handle_request(request),
                    Err(mistake) => prompt.mistake = Some(mistake),
                }
            }
            _ if prompt.edit(event) => {}
            _ => {
                if let (PromptKind::Filter, Some(key @ Key::Move(_))) =
                    (prompt.question, Key::from_event(event))
                {
                    self.key_in_view(key);
                }
            }
        }

        self.prompt = Some(prompt);
        self.filter();
        Effect::None
    }

    /// Applies the filter as the user types.
    fn filter(&mut self) {
        let Some(Prompt {
            question: PromptKind::Filter,
            text,
            ..
        }) = &self.prompt
        else {
            return;
        };
        match self.is_on_groups {
            true if self.groups.catalog.filter != *text => self.groups.filter(text),
            false if self.topics.catalog.filter != *text => self.topics.filter(text),
            _ => {}
        }
    }

    fn handle_request(&mut self, request: ViewRequest) -> Effect {
        match request {
            ViewRequest::Nothing => {}
            ViewRequest::Leave => self.records = None,
            ViewRequest::Say(text) => self.message = Some(text.into()),
            ViewRequest::Ask(question, text) => self.prompt = Some(Prompt::new(question, text)),
            ViewRequest::Records(topic, at) => {
                self.records = Some(Records::new(&self.context, topic, at))
            }
            ViewRequest::Copy(text) if text.len() > MAX_CLIPBOARD_BYTES => {
                self.message = Some("The value is too large to copy; e exports it".into())
            }
            ViewRequest::Copy(text) => {
                self.message = Some("Sent the value to the terminal's clipboard".into());
                // OSC 52 sets the clipboard.
                return Effect::Send(format!("\x1b]52;c;{}\x07", STANDARD.encode(&text)));
            }
        }
        Effect::None
    }

    /// Draws a frame, and tells the jobs which rows are visible. `lost` is a lost-broker notice.
    pub(super) fn draw(&mut self, canvas: &mut Canvas, lost: Option<String>) {
        let whole = canvas.area();
        let width = usize::from(whole.width);
        let height = usize::from(whole.height);
        let problem = match &self.records {
            Some(records) => records.problem(),
            None if self.is_on_groups => self.groups.job.problem.as_ref(),
            None => self.topics.job.problem.as_ref(),
        };
        let mistake = self
            .prompt
            .as_ref()
            .and_then(|prompt| prompt.mistake.as_ref());
        let failure = self
            .message
            .as_ref()
            .filter(|message| message.tone == Tone::Bad)
            .map(|message| &message.text);
        let problems = [mistake.or(failure), problem, lost.as_ref()];
        let mut problems: Vec<String> = problems
            .into_iter()
            .flatten()
            .flat_map(|text| wrap_words(&printable(text), width))
            .collect();
        problems.truncate(height / 4);

        // The title, the status and the hints take one row each.
        let body = Rect {
            y: 1,
            height: height.saturating_sub(3 + problems.len()) as u16,
            ..whole
        };

        match &mut self.records {
            _ if self.shows_help => draw_help(canvas, body),
            Some(records) => records.draw(canvas, body),
            None if self.is_on_groups => self.groups.draw(canvas, body),
            None => self.topics.draw(canvas, body),
        }

        self.topics
            .request(self.records.is_none() && !self.is_on_groups);
        self.groups
            .request(self.records.is_none() && self.is_on_groups);

        self.draw_title(canvas, line(whole, 0));

        for (number, text) in problems.iter().enumerate() {
            canvas.put_elided(
                line(whole, usize::from(body.bottom()) + number),
                text,
                style(Tone::Bad).patch(STRONG_STYLE),
            );
        }

        let (status, hints) = self.status_and_hints();
        if height > 2 {
            canvas.put_elided(line(whole, height - 2), &status.text, style(status.tone));
        }

        let last = line(whole, (height - 1).max(1));
        match &self.prompt {
            Some(prompt) => prompt.draw(canvas, last),
            None => draw_hints(canvas, last, hints),
        }
    }

    fn status_and_hints(&self) -> (TableCell, Hints) {
        let (status, hints): (String, Hints) = match &self.records {
            _ if self.shows_help => (
                "ottla browse joins no group, commits nothing and changes nothing.".to_owned(),
                &[("Esc", "back")],
            ),
            Some(records) => (records.status(), records.hints()),
            None if self.is_on_groups => (self.groups.status(), self.groups.hints()),
            None => (self.topics.status(), topics::HINTS),
        };
        let status = match &self.prompt {
            Some(prompt) => {
                let (_, help) = prompt.question.texts();
                TableCell::with_tone(help, Tone::Quiet)
            }
            // Errors are drawn on lines of their own.
            None => self
                .message
                .clone()
                .filter(|message| message.tone != Tone::Bad)
                .unwrap_or_else(|| status.into()),
        };
        (status, hints)
    }

    fn draw_title(&self, canvas: &mut Canvas, line: Rect) {
        let cluster = cut(
            &printable(&self.cluster),
            (usize::from(line.width) / 3).max(16),
            Elide::Middle,
        );
        let mut rest = canvas.put(line, &format!(" {cluster} "), SELECTED.patch(STRONG_STYLE));
        let group = self
            .groups
            .opened()
            .filter(|_| self.is_on_groups)
            .map(str::to_owned);
        let path: Vec<String> = group
            .into_iter()
            .chain(self.records.iter().flat_map(Records::path))
            .collect();

        // With a path, only the current tab is shown, as its first part.
        for (name, is_current) in [
            ("  Topics", !self.is_on_groups),
            ("  Groups", self.is_on_groups),
        ] {
            if is_current || path.is_empty() {
                rest = canvas.put(
                    rest,
                    name,
                    if is_current && path.is_empty() {
                        STRONG_STYLE
                    } else {
                        MUTED_STYLE
                    },
                );
            }
        }

        let path = printable(&path.join(" › "));
        if !path.is_empty() {
            rest = canvas.put(rest, " › ", MUTED_STYLE);
            canvas.put(
                rest,
                &cut(&path, rest.width.into(), Elide::Front),
                STRONG_STYLE,
            );
        }
    }
}

/// Draws the key hints that fit. Help and quit are always shown.
fn draw_hints(canvas: &mut Canvas, line: Rect, hints: Hints) {
    let mut rest = line;
    for (keys, meaning) in [("q", " quit"), ("?", " help ")] {
        rest = canvas.put_right(rest, meaning, MUTED_STYLE);
        rest = canvas.put_right(
            Rect {
                // Take back the gap that `put_right` leaves.
                width: (rest.width + 1).min(line.width),
                ..rest
            },
            keys,
            STRONG_STYLE,
        );
    }
    for (keys, meaning) in hints {
        if keys.width() + meaning.width() + 2 > usize::from(rest.width) {
            break;
        }
        rest = canvas.put(rest, keys, STRONG_STYLE);
        rest = canvas.put(rest, &format!(" {meaning}  "), MUTED_STYLE);
    }
}

fn draw_help(canvas: &mut Canvas, area: Rect) {
    let width = (area.width / 2).min(44);
    for (column, sections) in (0..).zip(HELP) {
        let area = Rect {
            x: column * width,
            width,
            ..area
        };
        let mut row = 1;

        for (title, keys) in sections {
            canvas.put(line(area, row), title, STRONG_STYLE);
            for (number, (keys, meaning)) in keys.iter().enumerate() {
                let keys = if column == 0 {
                    format!("  {keys:11}")
                } else {
                    format!("  {keys:5}")
                };
                let rest = canvas.put(line(area, row + 1 + number), &keys, STRONG_STYLE);
                canvas.put_elided(rest, meaning, Style::new());
            }
            row += keys.len() + 2;
        }
    }
}
