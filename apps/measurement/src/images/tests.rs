mod archives;
mod image;
mod layer;
