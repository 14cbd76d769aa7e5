//! Replays the corpus of the fuzz targets, and checks encoders and decoders with random values.

mod corpus;
mod frames;
mod members;
mod mutations;
mod random;
mod text;
