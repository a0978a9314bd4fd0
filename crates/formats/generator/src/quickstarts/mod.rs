//! The built-in quickstart schemas, named as in Confluent's Datagen connector.
//!
//! Each matches Confluent's schema in record name, fields, types, key, and the values that
//! tutorials filter or join on. People, addresses and ids are fictitious.

use ottla_wire::common::suggest::closest;

pub struct Quickstart {
    pub name: &'static str,
    pub key_field: &'static str,
    /// An Avro schema with annotations.
    pub schema: &'static str,
}

macro_rules! quickstarts {
    ($($name:literal => $key_field:literal,)*) => {
        pub const NAMES: &[&str] = &[$($name),*];
        pub(crate) const ALL: &[Quickstart] = &[$(Quickstart {
            name: $name,
            key_field: $key_field,
            schema: include_str!(concat!($name, ".avsc")),
        }),*];
    };
}

quickstarts! {
    "campaign_finance" => "candidate_id",
    "clickstream" => "ip",
    "clickstream_codes" => "code",
    "clickstream_users" => "user_id",
    "credit_cards" => "card_id",
    "device_information" => "device_ip",
    "fleet_mgmt_description" => "vehicle_id",
    "fleet_mgmt_location" => "vehicle_id",
    "fleet_mgmt_sensors" => "vehicle_id",
    "gaming_games" => "id",
    "gaming_player_activity" => "player_id",
    "gaming_players" => "player_id",
    "insurance_customer_activity" => "activity_id",
    "insurance_customers" => "customer_id",
    "insurance_offers" => "offer_id",
    "inventory" => "id",
    "orders" => "orderid",
    "pageviews" => "viewtime",
    "payroll_bonus" => "employee_id",
    "payroll_employee" => "employee_id",
    "payroll_employee_location" => "employee_id",
    "pizza_orders" => "store_id",
    "pizza_orders_cancelled" => "store_id",
    "pizza_orders_completed" => "store_id",
    "product" => "id",
    "purchases" => "id",
    "ratings" => "rating_id",
    "shoe_clickstream" => "product_id",
    "shoe_customers" => "id",
    "shoe_orders" => "order_id",
    "shoes" => "id",
    "siem_logs" => "hostname",
    "stock_trades" => "symbol",
    "stores" => "store_id",
    "syslog_logs" => "host",
    "transactions" => "transaction_id",
    "users" => "userid",
    "users_" => "userid",
}

/// Finds a quickstart by name, ignoring case. The error suggests alternatives.
pub fn find(name: &str) -> Result<&'static Quickstart, String> {
    let name = name.to_ascii_lowercase();
    ALL.iter()
        .find(|quickstart| quickstart.name == name)
        .ok_or_else(|| match closest(&name, NAMES.iter().copied()) {
            Some(similar) => format!("did you mean {similar}?"),
            None => format!("the quickstarts are {}", NAMES.join(", ")),
        })
}

/// Finds a quickstart by its resource name in Confluent's jar, such as `users_schema.avro`.
pub fn find_by_resource(file: &str) -> Option<&'static Quickstart> {
    let name = match file.strip_suffix(".avro")?.trim_end_matches("_schema") {
        "purchase" => "purchases",
        "users_array_map" => "users_",
        name => name,
    };
    find(name).ok()
}
