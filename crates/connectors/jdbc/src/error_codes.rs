//! The form in which a database's error code appears in the message of a `ConnectError`. The
//! drivers write it, and the sink and the sources look for it.

/// Returns the text for a code of PostgreSQL.
pub fn sqlstate(code: &str) -> String {
    format!("(SQLSTATE {code})")
}

/// Returns the text for a code of MySQL or MariaDB.
pub fn mysql_code(code: u16) -> String {
    format!("(error {code})")
}
