"""The parts of ../freezes.py. Begin with trial.py, which measures one fault on one new cluster."""
