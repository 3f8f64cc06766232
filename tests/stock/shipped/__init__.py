"""The checks of ../applications.py. Each imports its library when it runs, so a check needs no library of another."""
