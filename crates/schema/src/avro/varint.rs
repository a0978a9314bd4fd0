//! The varints of Avro.

/// Takes a zigzag varint from the front of `bytes`.
pub fn read_long(bytes: &mut &[u8]) -> Option<i64> {
    let length = bytes.iter().take(10).position(|byte| byte & 0x80 == 0)? + 1;
    let zigzag = bytes[..length].iter().rev().fold(0, |number: u64, byte| (number << 7) | u64::from(byte & 0x7f));
    *bytes = &bytes[length..];
    Some((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
}

pub fn write_long(number: i64, out: &mut Vec<u8>) {
    let mut zigzag = ((number << 1) ^ (number >> 63)) as u64;
    while zigzag >= 0x80 {
        out.push(zigzag as u8 | 0x80);
        zigzag >>= 7;
    }
    out.push(zigzag as u8);
}
