//! Bound service keys, handovers and signed recoveries (D80 to D82), and what continues through them (D148 to D150).

mod absence;
mod anchors;
mod baseline;
mod bound_key;
mod clean_rooms;
mod continuity;
mod failover;
mod forgeries;
mod guarantee;
mod handover;
mod interruption;
mod locks;
mod processors;
mod recovery;
mod strict_service;
mod upgrade;
