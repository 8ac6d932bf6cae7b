"""What `ursula_client.langgraph` exports."""
