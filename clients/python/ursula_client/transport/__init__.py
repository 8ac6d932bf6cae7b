"""What every request needs: addresses, tokens, errors, JSON, connections, retries and hedging. It knows no appends or readers."""
