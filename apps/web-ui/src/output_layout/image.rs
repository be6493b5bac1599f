//! Separates the picture in a PNG or JPEG file from its metadata and trailing bytes, without decoding any pixels.
//!
//! The browser gets only the picture. It therefore never sees an animation, a compressed colour profile or a second
//! set of dimensions. Decoding here would expose the process that holds the member's key to hostile images.

pub(crate) const MAX_BYTES: usize = 8 << 20;
pub(crate) const MAX_PIXELS: usize = 16_000_000;
const MAX_SIDE: usize = 8192;

/// Each scan of a progressive JPEG makes the decoder pass over the whole image. Encoders write about ten.
const MAX_SCANS: usize = 32;

/// The amount of metadata that is displayed. Plotting libraries write about 100 bytes.
const SHOWN_METADATA_BYTES: usize = 256;

const PNG_SIGNATURE: &[u8] = b"\x89PNG\r\n\x1a\n";
const JPEG_SIGNATURE: &[u8] = b"\xff\xd8";

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Image {
    pub(crate) media_type: &'static str,
    pub(crate) width: usize,
    pub(crate) height: usize,
    /// The start of the chunks or segments that are not needed to draw the picture.
    pub(crate) metadata: Vec<u8>,
    pub(crate) metadata_bytes: u64,
    /// The number of bytes after the marker that ends the image.
    pub(crate) trailing_bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub(crate) enum ImageError {
    /// The file has neither signature.
    #[display("this file is neither text nor a PNG or JPEG image")]
    OtherFormat,
    /// The file is cut off, or its structure is invalid or unusual.
    #[display("this image is damaged or has an unusual structure")]
    Malformed,
    /// The file or its dimensions exceed a limit.
    #[display(
        "this image exceeds {} MB, {} megapixels or {MAX_SIDE} pixels on one side",
        MAX_BYTES >> 20,
        MAX_PIXELS / 1_000_000
    )]
    TooLarge,
}

impl Image {
    /// Describes an image, and returns a copy of the file that has only the picture.
    pub(crate) fn parse(content: &[u8]) -> Result<(Self, Vec<u8>), ImageError> {
        let is_png = content.starts_with(PNG_SIGNATURE);
        if !is_png && !content.starts_with(JPEG_SIGNATURE) {
            return Err(ImageError::OtherFormat);
        }
        if content.len() > MAX_BYTES {
            return Err(ImageError::TooLarge);
        }
        let mut splitter = Splitter { rest: content, image: Self::default(), picture: Vec::new() };
        let end = if is_png { splitter.split_png() } else { splitter.split_jpeg() };
        let mut image = splitter.image;
        image.trailing_bytes = splitter.rest.len() as u64;
        if end.is_none() || image.width.min(image.height) == 0 {
            return Err(ImageError::Malformed);
        }
        if image.width.max(image.height) > MAX_SIDE || image.width * image.height > MAX_PIXELS {
            return Err(ImageError::TooLarge);
        }
        Ok((image, splitter.picture))
    }

    /// Returns the size of the metadata that [`Self::metadata`] omits.
    pub(crate) fn omitted_metadata_bytes(&self) -> u64 {
        self.metadata_bytes - self.metadata.len() as u64
    }
}

struct Splitter<'a> {
    rest: &'a [u8],
    image: Image,
    picture: Vec<u8>,
}

impl Splitter<'_> {
    /// Reads the chunks up to `IEND` (PNG specification, section 5). A chunk has 12 bytes besides its data.
    fn split_png(&mut self) -> Option<()> {
        self.image.media_type = "image/png";
        self.keep(PNG_SIGNATURE.len())?;
        self.rest.strip_prefix(b"\0\0\0\x0dIHDR")?;
        (self.image.width, self.image.height) = (self.number(8, 4)?, self.number(12, 4)?);
        let mut needs_palette = self.number(17, 1)? == 3;
        let (mut has_transparency, mut has_pixels) = (false, false);
        self.keep(13 + 12)?;
        loop {
            let length = self.number(0, 4)?;
            let size = length.checked_add(12)?;
            match self.rest.get(4..8)? {
                b"IEND" => return self.keep(size).filter(|()| has_pixels && length == 0),
                b"IDAT" => has_pixels = true,
                b"PLTE" if needs_palette && length <= 3 * 256 => needs_palette = false,
                b"tRNS" if !has_transparency && !has_pixels && length <= 256 => has_transparency = true,
                _ => {
                    self.skip_metadata(size)?;
                    continue;
                }
            }
            self.keep(size)?;
        }
    }

    /// Reads the segments up to `EOI` (ITU-T T.81, annex B).
    fn split_jpeg(&mut self) -> Option<()> {
        self.image.media_type = "image/jpeg";
        self.keep(JPEG_SIGNATURE.len())?;
        let (mut has_frame, mut has_transform, mut scans) = (false, false, 0);
        while self.number(0, 2)? != 0xffd9 {
            let mut size = 2 + self.number(2, 2).filter(|length| *length >= 2)?;
            match self.number(0, 2)? {
                // The header of a baseline, extended or progressive frame.
                0xffc0..=0xffc2 if !has_frame => {
                    (self.image.height, self.image.width) = (self.number(5, 2)?, self.number(7, 2)?);
                    has_frame = true;
                }
                // Huffman tables, quantisation tables and the restart interval.
                0xffc4 | 0xffdb | 0xffdd => {}
                // A scan continues up to the next marker, apart from stuffed zeros and restart markers.
                0xffda if has_frame && scans < MAX_SCANS => {
                    let is_end = |pair: &[u8]| matches!(pair, [0xff, 0x01..=0xcf | 0xd8..=0xff]);
                    size += self.rest.get(size..)?.windows(2).position(is_end)?;
                    scans += 1;
                }
                // Adobe's segment selects the colour transform.
                0xffee if size == 16 && !has_transform => has_transform = true,
                0xffe0..=0xffef | 0xfffe => {
                    self.skip_metadata(size)?;
                    continue;
                }
                _ => return None,
            }
            self.keep(size)?;
        }
        self.keep(2).filter(|()| scans > 0)
    }

    /// Reads a big-endian number without consuming it.
    fn number(&self, offset: usize, size: usize) -> Option<usize> {
        let bytes = self.rest.get(offset..offset + size)?.iter();
        Some(bytes.fold(0, |number, byte| (number << 8) | usize::from(*byte)))
    }

    fn keep(&mut self, size: usize) -> Option<()> {
        self.picture.extend_from_slice(self.rest.split_off(..size)?);
        Some(())
    }

    fn skip_metadata(&mut self, size: usize) -> Option<()> {
        let room = SHOWN_METADATA_BYTES - self.image.metadata.len();
        let metadata = self.rest.split_off(..size)?;
        self.image.metadata.extend(metadata.iter().take(room));
        self.image.metadata_bytes += size as u64;
        Some(())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    const SCAN: &[u8] = b"\xff\xda\0\x02a\xff\0b\xff\xd0c";

    pub(crate) fn chunk(kind: &[u8], data: &[u8]) -> Vec<u8> {
        [&(data.len() as u32).to_be_bytes()[..], kind, data, b"crc."].concat()
    }

    pub(crate) fn png(width: u32, height: u32, extra: &[u8]) -> Vec<u8> {
        let header = [&width.to_be_bytes()[..], &height.to_be_bytes(), &[8, 6, 0, 0, 0]].concat();
        let end = [chunk(b"IDAT", b"IEND"), chunk(b"IEND", b"")].concat();
        [PNG_SIGNATURE, &chunk(b"IHDR", &header), extra, &end].concat()
    }

    fn frame(width: u16) -> Vec<u8> {
        [&b"\xff\xc0\0\x07\x08\0\x02"[..], &width.to_be_bytes()].concat()
    }

    fn jpeg(width: u16, extra: &[u8]) -> Vec<u8> {
        [JPEG_SIGNATURE, &frame(width), SCAN, extra, b"\xff\xd9"].concat()
    }

    #[test]
    fn metadata_and_trailing_bytes_are_counted_and_not_served() {
        let chunks = [b"tEXt", b"acTL", b"iCCP", b"IHDR", b"PLTE"].map(|kind| chunk(kind, &[7; 88]));
        for (file, picture, metadata_bytes, omitted) in [
            (png(3, 2, &chunks.concat()), png(3, 2, b""), 500, 244),
            (jpeg(3, b"\xff\xfe\0\x04\xff\xd9\xff\xe1\0\x02"), jpeg(3, b""), 10, 0),
        ] {
            let (image, served) = Image::parse(&[&file[..], b"rows"].concat()).unwrap();
            assert_eq!(served, picture);
            assert_eq!((image.width, image.height, image.trailing_bytes), (3, 2, 4));
            assert_eq!((image.metadata_bytes, image.omitted_metadata_bytes()), (metadata_bytes, omitted));
            assert!((0..file.len()).all(|end| Image::parse(&file[..end]).is_err()));
        }
    }

    #[test]
    fn oversized_and_unusual_images_are_refused() {
        assert!(Image::parse(&png(4000, 4000, b"")).is_ok());
        for (file, expected) in [
            (png(4001, 4000, b""), ImageError::TooLarge),
            (png(u32::MAX, u32::MAX, b""), ImageError::TooLarge),
            (png(1, 1, &chunk(b"IDAT", &vec![0; MAX_BYTES])), ImageError::TooLarge),
            (jpeg(8193, b""), ImageError::TooLarge),
            (png(0, 1, b""), ImageError::Malformed),
            (png(1, 1, b"\xff\xff\xff\xfftEXt"), ImageError::Malformed),
            (jpeg(60_000, &frame(1)), ImageError::Malformed),
            (jpeg(1, &SCAN.repeat(MAX_SCANS)), ImageError::Malformed),
            (b"<svg/>".to_vec(), ImageError::OtherFormat),
        ] {
            assert_eq!(Image::parse(&file), Err(expected));
        }
    }
}
