"""Each module has the scenarios of one area. A scenario gets a user of its own."""
