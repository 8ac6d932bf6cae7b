"""What `ursula_client.claude` exports."""
