//! Sends the scenarios' requests as several users to brokers that have an authorizer.
//!
//! Each request is tried as successive users until one is authorized. The last user has all
//! permissions, so the scenario always progresses. Read-only requests are sent as every user. All
//! responses are compared.

use crate::scenario::{Request, Step};
use crate::{Test, has_error, has_no_response, is_read_only};

const AUTHORIZATION_ERRORS: &[i64] = &[29, 30, 31, 53, 65];

impl Test<'_> {
    /// Tries the users with limited permissions. Returns whether the request was executed.
    pub(crate) fn ask_as_users(
        &mut self,
        step: &Step,
        request: &Request,
        version: i16,
        now: bool,
    ) -> Result<bool, String> {
        // Apache Kafka never responds when it denies this request.
        let is_lost =
            request.api == "DescribeUserScramCredentials" && request.body["users"].is_null();

        // On our broker only the user who began a fetch session can continue it.
        let is_in_session = request.api == "Fetch" && request.body.get("sessionId").is_some();
        if self.users.is_empty() || is_lost || is_in_session || has_no_response(request) {
            return Ok(false);
        }

        // Keep the first user first, and rotate the rest.
        if let [_, others @ ..] = &mut self.users[..] {
            others.rotate_left(others.len().min(1));
        }

        for user in self.users.clone() {
            let mut step = Step {
                connection: format!("{user}@{}", step.connection),
                place: format!("{} as {user}", step.place),
                ..step.clone()
            };
            let answers = self.ask(&step, request, version, now)?;
            let is_refused = has_error(&answers.0, AUTHORIZATION_ERRORS)
                || has_error(&answers.1, AUTHORIZATION_ERRORS);
            let is_done = !is_refused && !is_read_only(&request.api);
            if !is_done {
                step.captures.clear();
            }

            self.refused += usize::from(is_refused);
            self.judge(&step, &request.api, version, &answers)?;
            if is_done {
                return Ok(true);
            }
            self.requests += 1;
        }

        Ok(false)
    }
}
