"""The endurance run, which checks that a cluster's use of resources levels off."""
