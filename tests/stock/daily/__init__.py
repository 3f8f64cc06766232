"""The parts of ../day.py."""
