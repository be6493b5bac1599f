//! Decompresses zstd streams (RFC 8878).

use std::io::{self, BufRead, Read};

use ruzstd::decoding::{
    BlockDecodingStrategy, FrameDecoder,
    errors::{FrameDecoderError, ReadFrameHeaderError},
};

/// Largest window, in bytes, as in the tools of zstd: so much memory a layer may need.
const MAX_WINDOW_BYTES: u64 = 128 << 20;

/// First byte of frames without content; the next three are the same for all.
const SKIPPED: [u8; 3] = [0x2a, 0x4d, 0x18];

const CONTENT: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// Whether data begin as those of zstd.
pub(super) fn is_zstd(start: &[u8]) -> bool {
    let is_skipped = matches!(start, [0x50..=0x5f, rest @ ..] if rest.starts_with(&SKIPPED));
    is_skipped || start.starts_with(&CONTENT)
}

/// Decompresses all frames of a source. Some tools write a layer as many, and tables of contents between them.
pub(crate) struct ZstdDecoder<R> {
    pub(super) source: R,
    frame: FrameDecoder,
}

impl<R: BufRead> ZstdDecoder<R> {
    pub(crate) fn new(source: R) -> Self {
        let mut frame = FrameDecoder::new();
        frame.set_max_window_size(MAX_WINDOW_BYTES);
        Self { source, frame }
    }

    /// Begins the next frame, or passes over one without content.
    fn next_frame(&mut self) -> io::Result<()> {
        match self.frame.init(&mut self.source) {
            Ok(()) => Ok(()),
            Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame { length, .. })) => {
                let skipped = io::copy(&mut self.source.by_ref().take(length.into()), &mut io::sink())?;
                if skipped == u64::from(length) {
                    Ok(())
                } else {
                    Err(io::ErrorKind::UnexpectedEof.into())
                }
            }
            Err(why) => Err(io::Error::other(why)),
        }
    }
}

impl<R: BufRead> Read for ZstdDecoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.frame.can_collect() == 0 {
            if !self.frame.is_finished() {
                let decoded = self
                    .frame
                    .decode_blocks(&mut self.source, BlockDecodingStrategy::UptoBlocks(1));
                decoded.map_err(io::Error::other)?;
            } else if self.source.fill_buf()?.is_empty() {
                return Ok(0);
            } else {
                self.next_frame()?;
            }
        }
        self.frame.read(buffer)
    }
}
