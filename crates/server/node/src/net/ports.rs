//! The socket options of a node's listeners, which `service/ports.rs` binds.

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
