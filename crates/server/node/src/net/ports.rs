//! The socket options and addresses of a node's listeners, which `service/ports.rs` binds.

use ottla_control_plane::config::BrokerConfig;
use ottla_service::ports::SocketOptions;

/// Differs: the buffer sizes take effect only if the properties set them. Kafka's default of
/// 100 kB is less than what operating systems choose today.
pub(crate) fn socket_options(config: &BrokerConfig) -> SocketOptions {
    let set = |name: &str, size: i32| {
        u32::try_from(size)
            .ok()
            .filter(|_| config.originals().contains_key(name))
    };
    SocketOptions {
        backlog: u32::try_from(config.socket_listen_backlog_size)
            .ok()
            .filter(|&size| size > 0)
            .unwrap_or(50),
        send_buffer_bytes: set("socket.send.buffer.bytes", config.socket_send_buffer_bytes),
        receive_buffer_bytes: set(
            "socket.receive.buffer.bytes",
            config.socket_receive_buffer_bytes,
        ),
    }
}

/// Returns `HOST:PORT` in the form of bootstrap.servers, with an IPv6 address in brackets.
pub(crate) fn host_and_port(host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_address_is_written_in_brackets() {
        assert_eq!(
            (host_and_port("::1", 1), host_and_port("a.b", 1)),
            ("[::1]:1".to_owned(), "a.b:1".to_owned())
        );
    }
}
