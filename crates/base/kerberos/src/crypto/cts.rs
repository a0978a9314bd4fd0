//! AES in CBC mode with ciphertext stealing and a zero initial vector (RFC 3962, 5).

use aes::cipher::{BlockCipherDecrypt, BlockCipherEncrypt, KeyInit};
use aes::{Aes128, Aes256};

pub(super) const BLOCK: usize = 16;
type Block = [u8; BLOCK];

pub(super) enum Aes {
    Short(Box<Aes128>),
    Long(Box<Aes256>),
}

impl Aes {
    pub(super) fn new(key: &[u8]) -> Aes {
        match Aes128::new_from_slice(key) {
            Ok(cipher) => Aes::Short(Box::new(cipher)),
            Err(_) => Aes::Long(Box::new(
                Aes256::new_from_slice(key).expect("a key has 16 or 32 bytes"),
            )),
        }
    }

    pub(super) fn encrypt_block(&self, block: Block) -> Block {
        let mut block = block.into();
        match self {
            Aes::Short(cipher) => cipher.encrypt_block(&mut block),
            Aes::Long(cipher) => cipher.encrypt_block(&mut block),
        }
        block.into()
    }

    fn decrypt_block(&self, block: Block) -> Block {
        let mut block = block.into();
        match self {
            Aes::Short(cipher) => cipher.decrypt_block(&mut block),
            Aes::Long(cipher) => cipher.decrypt_block(&mut block),
        }
        block.into()
    }

    /// Encrypts `plain`, which must be at least one block long.
    pub(super) fn encrypt(&self, plain: &[u8]) -> Vec<u8> {
        let mut blocks: Vec<Block> = Vec::new();
        for chunk in plain.chunks(BLOCK) {
            blocks.push(self.encrypt_block(xor(blocks.last().copied().unwrap_or_default(), chunk)));
        }
        if let [.., before, last] = &mut blocks[..] {
            std::mem::swap(before, last);
        }
        blocks.as_flattened()[..plain.len()].to_vec()
    }

    /// Decrypts `cipher`, which must be at least one block long.
    pub(super) fn decrypt(&self, cipher: &[u8]) -> Vec<u8> {
        let mut blocks: Vec<Block> = cipher
            .chunks(BLOCK)
            .map(|chunk| xor([0; BLOCK], chunk))
            .collect();
        // Undo the ciphertext stealing, leaving standard CBC with zero padding.
        if let [.., before, last] = &mut blocks[..] {
            let kept = (cipher.len() - 1) % BLOCK + 1;
            last[kept..].copy_from_slice(&self.decrypt_block(*before)[kept..]);
            std::mem::swap(before, last);
        }
        let mut previous = [0; BLOCK];
        for block in &mut blocks {
            (previous, *block) = (*block, xor(self.decrypt_block(*block), &previous));
        }
        blocks.as_flattened()[..cipher.len()].to_vec()
    }
}

fn xor(mut block: Block, other: &[u8]) -> Block {
    block
        .iter_mut()
        .zip(other)
        .for_each(|(byte, other)| *byte ^= other);
    block
}
